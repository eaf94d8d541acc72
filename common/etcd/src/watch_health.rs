//! Detects a dead watch, and a member that has stopped applying entries. HTTP/2 pings prove only that the server
//! process is alive.

use std::time::Duration;

use common_etcd_core::kv::Revision;
use tokio::time::Instant;

/// Timeout multiplier for a watch that has not caught up. etcd reads the whole backlog before sending anything, which
/// takes minutes for millions of changes. A limit is still needed, in case etcd has lost the watch.
const CATCH_UP_TIMEOUT_FACTOR: u32 = 120;

/// The newest revisions that linearizable reads have shown.
#[derive(Debug, Default)]
pub(crate) struct RevisionSamples {
    older: Option<(Revision, Instant)>,
    newer: Option<(Revision, Instant)>,
}

impl RevisionSamples {
    /// Records the revision of a linearizable read or a write. Samples are kept at least `every` apart.
    pub(crate) fn record(&mut self, revision: Revision, now: Instant, every: Duration) {
        if self.older.is_some_and(|(known, _)| revision < known) {
            // The revision decreased, so the cluster was restored.
            self.older = None;
            self.newer = None;
        }
        match self.newer {
            None => self.newer = Some((revision, now)),
            Some((_, at)) if now >= at + every => {
                self.older = self.newer;
                self.newer = Some((revision, now));
            }
            Some(_) => {}
        }
    }

    /// A revision that the cluster had reached at least `age` before `now`.
    fn reached(&self, now: Instant, age: Duration) -> Option<Revision> {
        [self.newer, self.older].into_iter().flatten().find(|&(_, at)| now >= at + age).map(|(revision, _)| revision)
    }
}

/// The liveness state of one watch.
#[derive(Debug)]
pub(crate) struct WatchHealth {
    idle_timeout: Duration,
    /// The watch has no backlog, so etcd responds to progress requests.
    caught_up: bool,
    /// The last progress revision, and the time at which it was first reported. An event clears it.
    last_progress: Option<(Revision, Instant)>,
}

impl WatchHealth {
    /// `silence` is the timeout once the watch has caught up, `start` the requested revision (0 means now), and
    /// `newest` the member's current revision.
    pub(crate) fn new(silence: Duration, start: Revision, newest: Revision) -> Self {
        // etcd sends no progress for a future start revision. Use the short timeout anyway, to move away from a lagging
        // member.
        WatchHealth { idle_timeout: silence, caught_up: start == 0 || start > newest, last_progress: None }
    }

    /// Records events up to revision `last`, sent while the member was at `newest`.
    pub(crate) fn on_events(&mut self, last: Revision, newest: Revision, complete: bool) {
        self.caught_up = complete && last >= newest;
        self.last_progress = None;
    }

    pub(crate) fn on_progress(&mut self, revision: Revision, now: Instant) {
        self.caught_up = true;
        if self.last_progress.is_none_or(|(known, _)| known != revision) {
            self.last_progress = Some((revision, now));
        }
    }

    /// Resets stall detection after the consumer blocked, because the next responses may be old.
    pub(crate) fn on_pause(&mut self) {
        self.last_progress = None;
    }

    /// The current timeout for a watch that sends nothing.
    pub(crate) fn silence_limit(&self) -> Duration {
        if self.caught_up { self.idle_timeout } else { self.idle_timeout * CATCH_UP_TIMEOUT_FACTOR }
    }

    /// Returns the watch's and the cluster's revision if the member has stopped applying entries: for a whole timeout,
    /// its progress has not advanced although the cluster was ahead.
    pub(crate) fn stalled(&self, heads: &RevisionSamples, now: Instant) -> Option<(Revision, Revision)> {
        let (last_progress, since) = self.last_progress?;
        let reached = heads.reached(now, self.idle_timeout)?;
        (now >= since + self.idle_timeout && reached > last_progress).then_some((last_progress, reached))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE: Duration = Duration::from_secs(15);

    fn at(start: Instant, seconds: u64) -> Instant {
        start + Duration::from_secs(seconds)
    }

    #[test]
    fn short_timeout_applies_only_after_the_watch_has_caught_up() {
        let mut health = WatchHealth::new(SILENCE, 5, 9);
        assert!(health.silence_limit() > Duration::from_secs(1_000));
        health.on_events(7, 9, true);
        assert!(health.silence_limit() > Duration::from_secs(1_000), "8 and 9 may still be to come");
        health.on_events(9, 9, false);
        assert!(health.silence_limit() > Duration::from_secs(1_000), "the rest of revision 9 is to come");
        health.on_events(9, 9, true);
        assert_eq!(health.silence_limit(), SILENCE);
        // The watch fell behind, and has a backlog again.
        health.on_events(12, 30, true);
        assert!(health.silence_limit() > SILENCE);
        health.on_progress(30, Instant::now());
        assert_eq!(health.silence_limit(), SILENCE);
        for (start, newest) in [(0, 9), (10, 9), (12, 9)] {
            assert_eq!(
                WatchHealth::new(SILENCE, start, newest).silence_limit(),
                SILENCE,
                "nothing to read from {start} on"
            );
        }
    }

    /// The cluster advances by 10 revisions per second, while the watch stays at revision 10.
    #[test]
    fn responsive_member_that_applies_nothing_is_stalled() {
        let start = Instant::now();
        let mut heads = RevisionSamples::default();
        let mut health = WatchHealth::new(SILENCE, 0, 10);
        let mut found = None;
        for second in 0..60 {
            let now = at(start, second);
            heads.record(10 + 10 * second as Revision, now, SILENCE);
            health.on_progress(10, now);
            if found.is_none() && health.stalled(&heads, now).is_some() {
                found = Some(second);
            }
        }
        assert_eq!(found, Some(30), "a head that is 15 s old, above the watch's");
    }

    #[test]
    fn idle_lagging_and_slowly_read_watches_are_not_stalled() {
        let start = Instant::now();
        let mut heads = RevisionSamples::default();
        let mut quiet = WatchHealth::new(SILENCE, 0, 10);
        let mut lags = WatchHealth::new(SILENCE, 0, 10);
        let mut late = WatchHealth::new(SILENCE, 0, 10);
        for second in 0..100 {
            let now = at(start, second);
            heads.record(100, now, SILENCE);
            quiet.on_progress(100, now);
            lags.on_progress(second as Revision, now);
            // This watch has a slow consumer, so its responses are old.
            late.on_pause();
            late.on_progress(50, now);
            for health in [&quiet, &lags, &late] {
                assert_eq!(health.stalled(&heads, now), None);
            }
        }
        // Incoming events reset the stall timer.
        late.on_progress(50, at(start, 100));
        late.on_events(60, 60, true);
        late.on_progress(60, at(start, 120));
        assert_eq!(late.stalled(&heads, at(start, 120)), None);
        assert_eq!(late.stalled(&heads, at(start, 135)), Some((60, 100)));
    }

    #[test]
    fn restored_cluster_is_not_reported_as_stalled() {
        let start = Instant::now();
        let mut heads = RevisionSamples::default();
        let mut health = WatchHealth::new(SILENCE, 0, 50);
        for second in 0..40 {
            heads.record(100, at(start, second), SILENCE);
        }
        for second in 40..100 {
            heads.record(50, at(start, second), SILENCE);
            health.on_progress(50, at(start, second));
            assert_eq!(health.stalled(&heads, at(start, second)), None);
        }
    }
}
