//! Postpones the writes of the undo log's head while a pair is idle. They would be most of what the standby stores.

use std::time::Duration;

use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_undo_log::{Head, Moment, Span};
use tokio::time::Instant;

/// The longest time for which an idle head stays unwritten.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// The revisions between two checks of an idle standby: the leader's contact with the primary, and one more record.
const IDLE_REVISIONS_MAX: Revision = 2;

/// The history of the head since its last write.
pub(super) struct IdleHead {
    written_at: Instant,
    cursor: StandbyRevision,
}

impl IdleHead {
    pub(super) fn new(stored: &Head) -> IdleHead {
        IdleHead { written_at: Instant::now(), cursor: stored.span.map_or(StandbyRevision::ZERO, |span| span.cursor) }
    }

    /// Whether `head` differs from the stored one only by the time, and by a few revisions since the last call.
    pub(super) fn may_wait(&mut self, stored: &Head, head: &Head) -> bool {
        let Some((old, new)) = stored.span.zip(head.span) else { return false };
        let advance = new.cursor - std::mem::replace(&mut self.cursor, new.cursor);
        let revision = |latest: Option<Moment>| latest.map(|latest| latest.revision);
        let unmoved = Head { span: Some(Span { cursor: old.cursor, ..new }), latest: stored.latest, ..head.clone() };
        unmoved == *stored
            && revision(head.latest) == revision(stored.latest)
            && advance <= IDLE_REVISIONS_MAX
            && self.written_at.elapsed() < DELAY_MAX
    }
}
