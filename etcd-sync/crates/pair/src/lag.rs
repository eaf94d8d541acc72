//! Estimates replication lag and history headroom from revision samples. All times come from a monotonic clock.

use std::collections::VecDeque;
use std::time::Duration;

use etcd_sync_core::revision::PrimaryRevision;

/// Maximum number of samples that the standby has not reached. There is about one per second.
const HEADS_MAX: usize = 3_600;

/// Samples for estimating the primary's write rate: ten minutes, at one per second.
const RATE_SAMPLES_MAX: usize = 600;

/// After this time without contact, the primary may have unseen writes.
const SILENCE_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct Lag {
    head: Option<PrimaryRevision>,
    applied: PrimaryRevision,
    /// Samples of the primary's revision that the standby has not reached.
    unapplied_samples: VecDeque<(Duration, PrimaryRevision)>,
    /// Recent samples, for estimating the write rate.
    rate_samples: VecDeque<(Duration, PrimaryRevision)>,
    caught_up_at: Option<Duration>,
}

impl Lag {
    /// Records the primary's current revision.
    pub fn record_head(&mut self, now: Duration, revision: PrimaryRevision) {
        // A lower revision means another history, so the earlier samples are invalid.
        if self.head.is_some_and(|head| head > revision) {
            let applied = self.applied;
            *self = Lag { applied, ..Lag::default() };
        }
        self.head = Some(revision);
        // Keep the oldest sample, because the lag is measured from it.
        push(&mut self.unapplied_samples, HEADS_MAX, 1, (now, revision));
        push(&mut self.rate_samples, RATE_SAMPLES_MAX, 0, (now, revision));
        self.drop_applied_samples();
    }

    /// Records that the standby has applied the primary's changes up to `revision`.
    pub fn record_applied(&mut self, revision: PrimaryRevision) {
        self.applied = revision;
        self.drop_applied_samples();
    }

    /// Discards the samples after an interruption.
    pub fn reset(&mut self) {
        self.unapplied_samples.clear();
        self.rate_samples.clear();
        self.caught_up_at = None;
    }

    /// Revisions of the primary the standby lacks; `None` before the first reading.
    pub fn revisions(&self) -> Option<u64> {
        self.head.map(|head| (head - self.applied).max(0) as u64)
    }

    /// The lag in time; `None` until the standby has caught up once.
    pub fn time(&self, now: Duration) -> Option<Duration> {
        let since = |at: Duration| now.saturating_sub(at);
        // Before the first catch-up, the oldest sample shows when sampling began, not when the lag did.
        let caught_up = self.caught_up_at?;
        match self.unapplied_samples.front() {
            Some((sampled_at, _)) => Some(since(*sampled_at)),
            None if since(caught_up) > SILENCE_MAX => Some(since(caught_up)),
            None => Some(Duration::ZERO),
        }
    }

    /// The revisions and the estimated time until compaction passes `checkpoint`. The time is `None` if the primary is
    /// idle or was never compacted.
    pub fn headroom(&self, compacted: PrimaryRevision, checkpoint: PrimaryRevision) -> (u64, Option<Duration>) {
        let revisions = (checkpoint - compacted).max(0) as u64;
        let rate = self.rate_samples.front().zip(self.rate_samples.back()).map(|((since, from), (until, to))| {
            (*to - *from) as f64 / until.saturating_sub(*since).as_secs_f64().max(1.0)
        });
        let time =
            rate.filter(|rate| *rate > 0.0 && compacted > PrimaryRevision::ZERO).map(|rate| revisions as f64 / rate);
        (revisions, time.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()))
    }

    fn drop_applied_samples(&mut self) {
        while let Some((at, _)) = self.unapplied_samples.front().filter(|(_, head)| *head <= self.applied) {
            self.caught_up_at = Some(*at);
            self.unapplied_samples.pop_front();
        }
    }
}

fn push(
    to: &mut VecDeque<(Duration, PrimaryRevision)>,
    capacity: usize,
    evict_at: usize,
    reading: (Duration, PrimaryRevision),
) {
    if to.len() == capacity {
        to.remove(evict_at);
    }
    to.push_back(reading);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn lag_is_the_age_of_the_oldest_unapplied_sample() {
        let mut lag = Lag::default();
        assert_eq!((lag.revisions(), lag.time(at(0))), (None, None));
        lag.record_applied(PrimaryRevision(10));
        lag.record_head(at(1), PrimaryRevision(10));
        assert_eq!((lag.revisions(), lag.time(at(1))), (Some(0), Some(at(0))));
        lag.record_head(at(2), PrimaryRevision(12));
        lag.record_head(at(3), PrimaryRevision(15));
        assert_eq!((lag.revisions(), lag.time(at(4))), (Some(5), Some(at(2))));
        lag.record_applied(PrimaryRevision(12));
        assert_eq!(lag.time(at(4)), Some(at(1)));
        lag.record_applied(PrimaryRevision(15));
        assert_eq!((lag.revisions(), lag.time(at(4))), (Some(0), Some(at(0))));
    }

    #[test]
    fn lag_time_is_unknown_until_the_standby_has_caught_up_once() {
        let mut lag = Lag::default();
        lag.record_applied(PrimaryRevision(10));
        lag.record_head(at(100), PrimaryRevision(5_000));
        assert_eq!((lag.revisions(), lag.time(at(160))), (Some(4_990), None));
    }

    #[test]
    fn lag_time_keeps_growing_after_sample_buffer_is_full() {
        let mut lag = Lag::default();
        (0..2 * HEADS_MAX as u64).for_each(|second| lag.record_head(at(second), PrimaryRevision(second as i64)));
        assert_eq!(lag.time(at(2 * HEADS_MAX as u64)), Some(at(2 * HEADS_MAX as u64 - 1)));
    }

    #[test]
    fn lag_time_grows_while_primary_is_unreachable() {
        let mut lag = Lag::default();
        lag.record_applied(PrimaryRevision(10));
        lag.record_head(at(1), PrimaryRevision(10));
        assert_eq!(lag.time(at(4)), Some(at(0)));
        assert_eq!(lag.time(at(60)), Some(at(59)));
    }

    #[test]
    fn time_until_compaction_passes_checkpoint_is_estimated_from_write_rate() {
        let mut lag = Lag::default();
        lag.record_head(at(0), PrimaryRevision(1_000));
        assert_eq!(lag.headroom(PrimaryRevision(400), PrimaryRevision(1_000)), (600, None));
        lag.record_head(at(10), PrimaryRevision(1_100));
        assert_eq!(lag.headroom(PrimaryRevision(400), PrimaryRevision(1_000)), (600, Some(at(60))));
        assert_eq!(lag.headroom(PrimaryRevision(1_200), PrimaryRevision(1_000)), (0, Some(at(0))));
        assert_eq!(lag.headroom(PrimaryRevision::ZERO, PrimaryRevision(1_000)), (1_000, None));
    }

    #[test]
    fn lower_primary_revision_resets_the_samples() {
        let mut lag = Lag::default();
        lag.record_applied(PrimaryRevision(100));
        lag.record_head(at(0), PrimaryRevision(100));
        lag.record_head(at(1), PrimaryRevision(5));
        assert_eq!((lag.revisions(), lag.headroom(PrimaryRevision::ZERO, PrimaryRevision(5))), (Some(0), (5, None)));
    }
}
