//! Chooses between streaming a long backlog and a resync. etcd loads the whole backlog of a watch into memory before it
//! sends the first event, including keys out of scope (`syncWatchers` in server/storage/mvcc/watchable_store.go).

use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::revision::PrimaryRevision;

use super::Ended;

/// A backlog with fewer changes is always streamed.
pub const RESYNC_BACKLOG_MIN: u64 = 100_000;

/// Below this number of revisions, failed watches are blamed on the network and cause no resync.
const FAILED_WATCH_REVISIONS_MIN: Revision = 1_000;

/// A resync starts after this many watches have failed before their first event.
const FAILED_WATCHES_MAX: u32 = 2;

/// Observations of earlier sessions about the backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CatchUp {
    /// Average number of changes per revision, rounded down. An API server makes one, but a prefix deletion makes many.
    per_revision: u64,
    /// Number of consecutive watches that failed before their first event.
    failed_watches: u32,
}

impl Default for CatchUp {
    fn default() -> Self {
        CatchUp { per_revision: 1, failed_watches: 0 }
    }
}

impl CatchUp {
    /// Estimates the number of changes in this many revisions.
    pub fn changes(&self, revisions: Revision) -> u64 {
        revisions.max(0).unsigned_abs().saturating_mul(self.per_revision)
    }

    /// Updates the estimate from a sample of `revisions` that contained `events` changes.
    pub fn with_sample(self, revisions: Revision, events: u64) -> Self {
        let per_revision = events / revisions.max(1).unsigned_abs();
        CatchUp { per_revision: per_revision.max(self.per_revision), ..self }
    }

    /// Whether a resync is cheaper than streaming this many revisions, or streaming keeps failing. `keys` is the number
    /// of keys that a resync would compare, if known.
    pub(super) fn prefers_copy(&self, revisions: Revision, keys: Option<u64>) -> bool {
        let watch_keeps_failing = self.failed_watches >= FAILED_WATCHES_MAX && revisions >= FAILED_WATCH_REVISIONS_MIN;
        revisions > 0 && (watch_keeps_failing || keys.is_some_and(|keys| self.changes(revisions) >= keys))
    }
}

/// A backlog that is being streamed.
#[derive(Debug)]
pub(super) struct Backlog {
    estimate: CatchUp,
    from: PrimaryRevision,
    /// The primary's revision when the session began.
    until: PrimaryRevision,
    changes_min: u64,
    /// A resync was already considered, and found to be more expensive.
    is_decided: bool,
}

impl Backlog {
    pub(super) fn new(
        estimate: CatchUp,
        from: PrimaryRevision,
        until: PrimaryRevision,
        changes_min: u64,
        is_decided: bool,
    ) -> Self {
        Backlog { estimate, from, until, changes_min, is_decided }
    }

    /// Records progress: `events` changes in total, up to revision `received`. Ends the session if the rest is long
    /// enough to consider a resync.
    pub(super) fn on_received(&mut self, events: u64, received: PrimaryRevision) -> Result<(), Ended> {
        self.estimate.failed_watches = 0;
        if self.is_decided || events < self.changes_min || received >= self.until {
            return Ok(());
        }
        self.estimate = self.estimate.with_sample(received - self.from, events);
        if self.estimate.changes(self.until - received) < self.changes_min {
            return Ok(());
        }
        Err(Ended::restart("the backlog is much longer than estimated from its revisions"))
    }

    pub(super) fn on_watch_broke(&mut self, received: PrimaryRevision) {
        let received_nothing = received <= self.from && self.until > self.from;
        self.estimate.failed_watches = if received_nothing { self.estimate.failed_watches + 1 } else { 0 };
    }

    /// The observations to pass to the next session.
    pub(super) fn estimate(&self) -> CatchUp {
        self.estimate
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resync_is_preferred_if_the_backlog_exceeds_the_key_count() {
        let estimate = CatchUp::default();
        assert!(estimate.prefers_copy(5_000_000, Some(501)));
        assert!(!estimate.prefers_copy(200_000, Some(300_000)));
        assert!(!estimate.prefers_copy(5_000_000, None), "it was not long enough to count them");
        assert!(!estimate.prefers_copy(0, Some(0)));
    }

    #[test]
    fn large_revisions_raise_the_estimate_and_end_the_session() {
        let mut backlog =
            Backlog::new(CatchUp::default(), PrimaryRevision(1_000), PrimaryRevision(41_000), 1_000, false);
        assert_eq!(backlog.on_received(900, PrimaryRevision(1_009)), Ok(()));
        assert!(backlog.on_received(1_000, PrimaryRevision(1_010)).is_err());
        assert_eq!(backlog.estimate().changes(400), 40_000);
        assert!(backlog.estimate().prefers_copy(40_000, Some(4_000_000)));
        assert!(!backlog.estimate().prefers_copy(40_000, Some(4_000_001)));
    }

    #[test]
    fn resync_is_not_reconsidered_once_rejected() {
        let mut backlog =
            Backlog::new(CatchUp::default(), PrimaryRevision(1_000), PrimaryRevision(41_000), 1_000, true);
        assert_eq!(backlog.on_received(1_000_000, PrimaryRevision(1_010)), Ok(()));
    }

    #[test]
    fn small_remaining_backlog_is_streamed_without_a_resync() {
        let mut backlog =
            Backlog::new(CatchUp::default(), PrimaryRevision(1_000), PrimaryRevision(1_019), 1_000, false);
        assert_eq!(backlog.on_received(1_000, PrimaryRevision(1_010)), Ok(()), "900 changes are left");
        assert_eq!(backlog.on_received(10_000, PrimaryRevision(1_019)), Ok(()));
    }

    #[test]
    fn two_watches_that_fail_without_events_cause_a_resync() {
        let mut estimate = CatchUp::default();
        for broken in 1..=2 {
            assert!(!estimate.prefers_copy(5_000, None), "after {} watches", broken - 1);
            let mut backlog = Backlog::new(estimate, PrimaryRevision(1_000), PrimaryRevision(6_000), 1_000, false);
            backlog.on_watch_broke(PrimaryRevision(1_000));
            estimate = backlog.estimate();
        }
        assert!(estimate.prefers_copy(5_000, None));
        assert!(!estimate.prefers_copy(999, None), "it is short");
        let mut backlog = Backlog::new(estimate, PrimaryRevision(1_000), PrimaryRevision(6_000), 1_000, false);
        assert_eq!(backlog.on_received(1, PrimaryRevision(1_001)), Ok(()));
        backlog.on_watch_broke(PrimaryRevision(1_001));
        assert!(!backlog.estimate().prefers_copy(5_000, None));
    }

    #[test]
    fn watch_failures_without_a_backlog_are_not_counted() {
        let mut estimate = CatchUp::default();
        for _ in 0..5 {
            let mut backlog = Backlog::new(estimate, PrimaryRevision(1_000), PrimaryRevision(1_000), 1_000, false);
            backlog.on_watch_broke(PrimaryRevision(1_000));
            estimate = backlog.estimate();
        }
        assert!(!estimate.prefers_copy(5_000, None));
    }
}
