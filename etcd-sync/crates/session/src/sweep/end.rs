//! The checkpoint that ends a copy.

use bytes::Bytes;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::StandbyRevision;

use super::Sweeping;
use crate::Stats;
use crate::commit::Changes;
use crate::shared::Shared;
use crate::standby::StandbyState;

impl Sweeping {
    /// Commits the final checkpoint with the history record, and consumes the approval.
    pub(super) fn commit_final_checkpoint(&mut self, shared: &mut Shared) {
        shared.history.identity.recent.complete(shared.pipeline.last_commit_revision, shared.ctx.now.ms);
        let checkpoint = self.final_checkpoint(&shared.standby, &shared.out.stats);
        let mut ops = shared.history.record_ops(&shared.ctx, &checkpoint);
        ops.extend(shared.history.delete_approval_after_copy(&shared.ctx));
        if shared.standby.checkpoint.is_only_installation && shared.losses.has_saved_only_installer_objects() {
            ops.push(Op::Put { key: shared.ctx.fence.keys.installation_saved.clone(), value: Bytes::new(), lease: 0 });
        }
        // Delete the entries of the commit log that are no longer needed, because the ledger and the checkpoint now
        // identify the copied keys. The next copy reuses the remaining entries.
        let origins = &mut shared.standby.origins;
        let recorded = origins.own.to_record(checkpoint.seen);
        let is_needed = |revision| revision > checkpoint.seen && !recorded.contains(revision);
        let room = shared.ctx.config.limits.ops.saturating_sub(ops.len());
        ops.extend(origins.commit_log.remove_unneeded(&shared.ctx.fence.keys, room, is_needed));
        shared.committer().commit_checkpoint(checkpoint, Changes { ops, ..Changes::default() });
    }

    fn final_checkpoint(&self, standby: &StandbyState, stats: &Stats) -> Checkpoint {
        Checkpoint {
            phase: Phase::Streaming,
            revision: stats.received_revision,
            offset: 0,
            seen: self.seen.unwrap_or(standby.origins.revision_bounds.session_start),
            witness: self.findings.newest_change.clone(),
            base: StandbyRevision::ZERO,
            accepted_deletions: None,
            installed_until: None,
            is_only_installation: false,
            ..standby.checkpoint.clone()
        }
    }
}
