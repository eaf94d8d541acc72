//! The metrics of how far a feed is behind its cluster.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use common_etcd_core::kv::Revision;

/// Maximum number of lag samples. At the limit, the newest sample is updated in place.
const SAMPLES_MAX: usize = 1_000;

/// Observed etcd revisions that the feed has not applied yet, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Lag(VecDeque<(Revision, Instant)>);

impl Lag {
    /// Records the cluster's latest revision.
    pub fn observe(&mut self, revision: Revision, now: Instant) {
        let is_full = self.0.len() >= SAMPLES_MAX;
        match self.0.back_mut() {
            Some((newest, _)) if is_full => *newest = revision,
            _ => self.0.push_back((revision, now)),
        }
    }

    /// Returns the lag behind etcd, in revisions and in time.
    pub fn behind(&mut self, position: Revision, now: Instant) -> (Revision, Duration) {
        self.0.retain(|(revision, _)| *revision > position);
        let revisions = self.0.back().map_or(0, |(newest, _)| newest - position);
        (revisions, self.0.front().map_or(Duration::ZERO, |(_, seen)| now - *seen))
    }
}

/// Sets the gauges. The number of revisions is unknown while the cluster does not answer.
pub(crate) fn publish(cluster: &str, revisions: Option<Revision>, time: Duration) {
    let revisions = revisions.map_or(f64::NAN, |revisions| revisions as f64);
    metrics::gauge!("etcd_sync_catalog_lag_revisions", "cluster" => cluster.to_owned()).set(revisions);
    metrics::gauge!("etcd_sync_catalog_lag_seconds", "cluster" => cluster.to_owned()).set(time);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_measured_from_oldest_unapplied_revision() {
        let mut lag = Lag::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        [(10, 0), (20, 1), (30, 2)].into_iter().for_each(|(revision, seconds)| lag.observe(revision, at(seconds)));
        assert_eq!(lag.behind(10, at(5)), (20, Duration::from_secs(4)));
        assert_eq!(lag.behind(31, at(6)), (0, Duration::ZERO));
    }
}
