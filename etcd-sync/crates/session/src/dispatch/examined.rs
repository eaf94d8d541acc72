//! The revision up to which a session has examined other clients' changes on the standby.

use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::revision::StandbyRevision;

use super::{Session, Stage};
use crate::flight::PendingCommit;

impl Session {
    /// The revision that the standby's watch has reached. `None` unless the session is streaming.
    pub fn watched_revision(&self) -> Option<StandbyRevision> {
        match &self.stage {
            Stage::Streaming(streaming) => Some(streaming.tracker.seen()),
            _ => None,
        }
    }

    /// Like [`Self::watched_revision`], but also `None` while a change up to that revision is missing from the stored
    /// ledgers.
    pub fn examined_revision(&self) -> Option<StandbyRevision> {
        let standby = &self.shared.standby;
        let pipeline = &self.shared.pipeline;
        let keys = &self.shared.ctx.fence.keys;
        let is_entry = |op: &Op| op.key().starts_with(&keys.local_prefix) || op.key().starts_with(&keys.edited_prefix);
        let writes_entries = |commit: &PendingCommit| match commit {
            PendingCommit::Batch(batch) => batch.txn.success.iter().any(is_entry),
            PendingCommit::Puts(_) => true,
        };
        let is_pending = standby.ledger.unwritten() + standby.edited.unwritten() > 0
            || pipeline.in_flight.values().any(writes_entries)
            || pipeline.pipelined.iter().any(|commit| commit.batch.txn.success.iter().any(is_entry));
        self.watched_revision().filter(|_| !is_pending)
    }

    /// Stores the watched revision in the checkpoint as soon as the session is idle.
    pub fn request_checkpoint(&mut self) {
        if let Stage::Streaming(streaming) = &mut self.stage {
            streaming.is_checkpoint_requested = true;
        }
    }
}
