//! Reads single pages, at a pace that follows etcd's response times.

use std::time::{Duration, Instant};

use common_etcd::{Error, Etcd};
use common_etcd_core::request::{Page, ReadRange};
use etcd_sync_catalog_core::pace::{IdleLatency, Pace, WriteRate};
use etcd_sync_config::reads::pace::ReadCost;
use tokio::task::JoinSet;

use crate::limits::ReadLimits;

/// Maximum page size. A larger page is read again with fewer keys.
const PAGE_BYTES_MAX: usize = 8 << 20;

/// The delay of a small read that counts as noise.
const LATENCY_TOLERANCE: Duration = Duration::from_millis(2);

/// A busy etcd gets pages that are up to this many times smaller, because each page delays its other clients.
const BUSY_PAGE_DIVISOR_MAX: u128 = 16;

/// The shortest time that the base rate allows for a full page. A smaller page must still last for one round trip.
const FULL_PAGE_TIME: Duration = Duration::from_millis(100);

/// The state of one fill's reads. Its futures do not borrow it, so that a session can follow its watch meanwhile.
pub(crate) struct PageReader<'a> {
    limits: &'a ReadLimits,
    etcd: &'a Etcd,
    pub pace: Pace,
    idle: IdleLatency,
    writes: WriteRate,
    started_at: Instant,
    last_read: ReadCost,
    has_read: bool,
}

/// A page with its timing.
pub(crate) struct TimedPage {
    page: Page,
    took: Duration,
    /// The response time of a small read at the same moment. Unlike the page's, it does not depend on the data.
    probe: Option<Duration>,
}

impl<'a> PageReader<'a> {
    pub fn new(limits: &'a ReadLimits, etcd: &'a Etcd) -> PageReader<'a> {
        let idle = IdleLatency::new(LATENCY_TOLERANCE);
        let writes = WriteRate::default();
        let started_at = Instant::now();
        PageReader {
            limits,
            etcd,
            pace: Pace::default(),
            idle,
            writes,
            started_at,
            last_read: ReadCost::default(),
            has_read: false,
        }
    }

    /// Waits until the limits allow the next read.
    pub fn throttle(&mut self) -> impl Future<Output = ()> + use<'a> {
        self.limits.throttle(std::mem::take(&mut self.last_read), self.pace)
    }

    /// Makes a request smaller if etcd is busy. Use it only for short ranges, because etcd counts all keys of the range
    /// for each request.
    pub fn shrink_if_busy(&self, mut request: ReadRange) -> ReadRange {
        if self.limits.is_adaptive() && self.pace.is_backing_off() && request.limit > 1 {
            request.limit = (request.limit / busy_page_divisor(self.idle.get())).max(1);
        }
        request
    }

    /// Reads a page of bounded size. Pass the result to [`PageReader::record`].
    pub fn read(&self, request: ReadRange) -> impl Future<Output = Result<TimedPage, Error>> + use<'a> {
        let etcd = self.etcd;
        let has_probe = self.limits.is_adaptive() && self.has_read && !request.keys_only;
        let bytes_max = if request.limit > 1 { PAGE_BYTES_MAX } else { common_etcd::MAX_RESPONSE_BYTES };
        async move {
            let started_at = Instant::now();
            let mut probe = JoinSet::new();
            if has_probe {
                // Use a task, so that the time does not include the session's waits for the database.
                let etcd = etcd.clone();
                probe.spawn(async move { etcd.identity().await.ok().map(|_| started_at.elapsed()) });
            }
            let page = etcd.read_within(request, bytes_max).await?;
            let took = started_at.elapsed();
            let latency = probe.try_join_next().and_then(|ended| ended.ok().flatten());
            Ok(TimedPage { page, took, probe: has_probe.then(|| latency.unwrap_or(took)) })
        }
    }

    /// Adapts the pace to the result of a read. Returns the page with its duration in milliseconds.
    pub fn record(&mut self, result: Result<TimedPage, Error>) -> Result<(Page, u64), Error> {
        if let Err(Error::Timeout { .. }) = result {
            self.pace.record_overload();
        }
        let TimedPage { page, took, probe } = result?;
        let is_slow = probe.map(|latency| self.idle.is_slow(latency));
        if self.writes.is_busy(page.revision.unsigned_abs(), self.started_at.elapsed().as_millis() as u64) {
            self.pace.record_load();
        } else if let Some((latency, is_slow)) = probe.zip(is_slow) {
            self.pace.record_response(is_slow);
            tracing::debug!(?latency, speed = self.pace.speed(), keys = page.kvs.len(), "read a page");
        }
        self.last_read = ReadCost::remote(&page.kvs);
        self.has_read = true;
        Ok((page, u64::try_from(took.as_millis()).unwrap_or(u64::MAX)))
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
