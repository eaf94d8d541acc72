//! The first checkpoint of a copy. From then on, the standby matches no single revision until the copy ends.

use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::StandbyRevision;

use super::{Stage, Unfinished};
use crate::commit::Changes;
use crate::shared::Shared;

#[derive(Debug)]
pub(super) struct Opening {
    pub(super) checkpoint: Checkpoint,
    /// The `mod_revision` of the `copied` marker at the start of the session.
    pub(super) copied_revision: StandbyRevision,
    pub(super) unfinished: Unfinished,
}

impl Opening {
    /// Commits the checkpoint, and returns the stage that waits for it.
    pub(super) fn commit(self, shared: &mut Shared, needs_plan: bool) -> Stage {
        // Adopt the primary's current history, and drop the obsolete check result. The lists of recent keys stay until
        // the copy is complete.
        let mut ops = shared.history.record_ops(&shared.ctx, &self.checkpoint);
        ops.push(Op::Delete { key: shared.ctx.fence.keys.verdict.clone() });
        // Fail if an abandoned copy wrote after the state was read, because its keys would be mistaken for local ones.
        let copied = shared.ctx.fence.keys.copied.clone();
        let compares = vec![Compare::ModRevision { key: copied, revision: self.copied_revision.get() }];
        shared.committer().commit_checkpoint(self.checkpoint, Changes { ops, compares, ..Changes::default() });
        Stage::Opening { needs_plan, unfinished: Box::new(self.unfinished) }
    }
}
