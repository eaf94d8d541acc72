//! The first record of a copy. From then on the standby is not consistent with any single revision until the copy ends.

use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::state::Checkpoint;

use super::{Stage, Unfinished};
use crate::commit::Changes;
use crate::shared::Shared;

/// That record, before it is written.
#[derive(Debug)]
pub(super) struct Opening {
    pub(super) begin: Checkpoint,
    /// The revision of the mark of a copy when the session began.
    pub(super) copied_revision: Revision,
    pub(super) unfinished: Unfinished,
}

impl Opening {
    /// Commits the record, and returns the stage that waits for it.
    pub(super) fn commit(self, shared: &mut Shared, needs_plan: bool) -> Stage {
        // From now on this is the primary's history, of which nothing was compared; the lists stay as they are until the copy is complete.
        let mut ops = shared.history.record_ops(&shared.ctx, &self.begin);
        ops.push(Op::Delete { key: shared.ctx.fence.keys.verdict.clone() });
        // What an abandoned copy wrote after the record was read would be taken for somebody else's.
        let copied = shared.ctx.fence.keys.copied.clone();
        let compares = vec![Compare::ModRevision { key: copied, revision: self.copied_revision }];
        shared.committer().commit_checkpoint(self.begin, Changes { ops, compares, ..Changes::default() });
        Stage::Opening { needs_plan, unfinished: Box::new(self.unfinished) }
    }
}
