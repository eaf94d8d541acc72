//! The primary's changes that are received but not committed to the standby yet.

use etcd_sync_core::link::history::Witness;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::PrimaryRevision;

use super::catch_up::CatchUp;
use super::manifest::PrimaryHeads;
use super::{QUEUED_BYTES_MAX, QUEUED_EVENTS_MAX, Start};
use crate::batch::Batcher;

/// The queue of changes, and the position of the primary's watch.
#[derive(Debug)]
pub(super) struct PrimaryFeed {
    pub(super) batcher: Batcher,
    /// The primary's newest revision before a copy begins. The copy's watch starts after it.
    pub(super) primary_revision: PrimaryRevision,
    /// False while only a part of the last revision was received.
    pub(super) revision_complete: bool,
    /// The newest revision with a change that is in scope by key, but filtered by content.
    pub(super) filtered_at: PrimaryRevision,
    pub(super) catch_up: CatchUp,
    pub(super) heads: PrimaryHeads,
}

impl PrimaryFeed {
    pub(super) fn new(start: &Start, checkpoint: &Checkpoint) -> Self {
        PrimaryFeed {
            batcher: Batcher::resume(checkpoint.revision, checkpoint.offset),
            primary_revision: start.primary_revision,
            revision_complete: true,
            filtered_at: PrimaryRevision::ZERO,
            catch_up: start.carried.catch_up,
            heads: PrimaryHeads::new(start.primary_revision, start.now.unix_ms),
        }
    }

    /// Whether more changes fit into the queue.
    pub(super) fn has_room(&self) -> bool {
        self.batcher.queued_bytes() < QUEUED_BYTES_MAX && self.batcher.len() < QUEUED_EVENTS_MAX
    }

    /// Clears `last` on a witness if a later change was filtered by content. Otherwise, if a new watch delivered that
    /// change again, it would be mistaken for evidence of a different history.
    pub(super) fn adjust_for_filtered_changes(&self, witness: Option<Witness>) -> Option<Witness> {
        witness.map(|witness| Witness { last: witness.last && witness.revision >= self.filtered_at, ..witness })
    }
}
