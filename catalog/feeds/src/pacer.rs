//! Keeps the pages of a full read at a pace that follows etcd's response times.

use std::time::{Duration, Instant};

use common_etcd::Etcd;
use common_etcd_core::request::{Page, ReadRange};
use etcd_sync_catalog_core::pace::{IdleLatency, Pace, WriteRate};
use etcd_sync_config::reads::pace::ReadCost;
use tokio::task::JoinSet;

use crate::limits::ReadLimits;

/// The delay of a small read that counts as noise.
const LATENCY_TOLERANCE: Duration = Duration::from_millis(2);

/// A busy etcd gets pages that are up to this many times smaller, because each page delays its other clients.
const BUSY_PAGE_DIVISOR_MAX: u128 = 16;

/// The shortest time that the base rate allows for a full page. A smaller page must still last for one round trip.
const FULL_PAGE_TIME: Duration = Duration::from_millis(100);

/// The pace of one full read. Its futures do not borrow it, so that a session can follow its watch meanwhile.
pub(crate) struct Pacer<'a> {
    limits: &'a ReadLimits,
    etcd: &'a Etcd,
    pub pace: Pace,
    idle: IdleLatency,
    writes: WriteRate,
    started_at: Instant,
    uncharged: ReadCost,
    /// The small read in flight. Unlike a page's, its response time does not depend on the data.
    probe: JoinSet<Option<Duration>>,
}

impl<'a> Pacer<'a> {
    pub fn new(limits: &'a ReadLimits, etcd: &'a Etcd) -> Pacer<'a> {
        Pacer {
            limits,
            etcd,
            pace: Pace::default(),
            idle: IdleLatency::new(LATENCY_TOLERANCE),
            writes: WriteRate::default(),
            started_at: Instant::now(),
            uncharged: ReadCost::default(),
            probe: JoinSet::new(),
        }
    }

    /// Waits until the limits allow the next read.
    pub fn throttle(&mut self) -> impl Future<Output = ()> + use<'a> {
        self.limits.throttle(std::mem::take(&mut self.uncharged), self.pace)
    }

    /// Makes a request smaller if etcd is busy. Use it only for short ranges, because etcd counts all keys of the range
    /// for each request.
    pub fn shrink_if_busy(&self, mut request: ReadRange) -> ReadRange {
        if self.limits.is_adaptive() && self.pace.is_backing_off() && request.limit > 1 {
            request.limit = (request.limit / busy_page_divisor(self.idle.get())).max(1);
        }
        request
    }

    /// Starts to measure etcd's response time, unless a probe is in flight.
    pub fn start_probe(&mut self) {
        if self.limits.is_adaptive() && self.probe.is_empty() {
            // Use a task, so that the time does not include the caller's waits for the database.
            let etcd = self.etcd.clone();
            self.probe.spawn(async move {
                let started_at = Instant::now();
                etcd.identity().await.ok().map(|_| started_at.elapsed())
            });
        }
    }

    /// Counts a page against the limits, and adapts the pace to etcd's writes and to the last probe.
    pub fn record(&mut self, page: &Page) {
        let latency = self.probe.try_join_next().and_then(|ended| ended.ok().flatten());
        let is_slow = latency.map(|latency| self.idle.is_slow(latency));
        if self.writes.is_busy(page.revision.unsigned_abs(), self.started_at.elapsed().as_millis() as u64) {
            self.pace.record_load();
        } else if let Some(is_slow) = is_slow {
            self.pace.record_response(is_slow);
            tracing::debug!(?latency, speed = self.pace.speed(), keys = page.kvs.len(), "read a page");
        }
        self.uncharged = self.uncharged + ReadCost::remote(&page.kvs);
    }
}

fn busy_page_divisor(round_trip: Duration) -> i64 {
    (FULL_PAGE_TIME.as_micros() / round_trip.as_micros().max(1)).clamp(1, BUSY_PAGE_DIVISOR_MAX) as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distant_etcd_gets_larger_pages_to_keep_the_base_rate() {
        assert_eq!([0, 1, 25, 100, 300].map(|ms| busy_page_divisor(Duration::from_millis(ms))), [16, 16, 4, 1, 1]);
    }
}
