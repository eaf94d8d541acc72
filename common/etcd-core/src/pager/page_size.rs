//! Adapts the page size and the number of concurrent reads to the network and the data.

use crate::request::Page;

/// Target latency of a page. Pages shrink on a slow link to meet it.
const PAGE_MS: u64 = 2_000;

/// Default target size of a page.
const PAGE_BYTES: usize = 2 * 1024 * 1024;

/// Slow responses never shrink a page below this size. With high latency, smaller pages would only add round trips.
const PAGE_BYTES_MIN: usize = 64 * 1024;

/// Number of consecutive timely pages after which a lane is added.
const GOOD_PAGES: u32 = 16;

/// Part of a round trip that one extra lane covers: about the time that etcd takes to write a page.
const EXTRA_LANE_MS: u64 = 14;

/// The page size and concurrency that earlier reads have shown to work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageBudget {
    /// Target size of a page.
    pub bytes: usize,
    /// Maximum pages in flight.
    pub lanes: usize,
}

impl PageBudget {
    /// The budget for a fast link.
    pub const FULL: PageBudget = PageBudget { bytes: PAGE_BYTES, lanes: usize::MAX };
}

impl Default for PageBudget {
    fn default() -> Self {
        PageBudget::FULL
    }
}

/// Finds the number of keys for a page that arrives within two seconds and has at most 2 MiB.
#[derive(Debug)]
pub struct PageSizer {
    pub(super) limit: i64,
    /// The target that `limit` grows towards.
    pub(super) target_limit: i64,
    /// The recent page limits by resource directory. `None` for key-only reads.
    recent_limits: Option<Vec<(Vec<u8>, i64)>>,
    keys_max: i64,
    /// Upper bound of `limit`. It drops after an oversized page and recovers slowly, because more large values are
    /// likely.
    ceiling: i64,
    bytes: usize,
}

impl PageSizer {
    pub(super) const INITIAL_LIMIT: i64 = 100;
    /// Number of recent pages whose directories and limits are remembered.
    const RECENT_LIMITS_MAX: usize = 16;
    /// Initial limit for key-only pages. It is higher, because their size is predictable.
    const INITIAL_KEYS_ONLY_LIMIT: i64 = 1_500;
    /// Cap for pages with values, so that a run of 1 MiB values after small ones does not make the server allocate
    /// gigabytes.
    const VALUES_MAX: i64 = 2_000;
    const KEYS_MAX: i64 = 10_000;
    /// Lower bound of [`Self::cap`], which could otherwise reach zero.
    const CAP_MIN: i64 = 16;

    /// A sizer that starts with pages of about `bytes`.
    pub fn new(keys_only: bool, bytes: usize) -> Self {
        let (limit, keys_max) = if keys_only {
            (Self::INITIAL_KEYS_ONLY_LIMIT, Self::KEYS_MAX)
        } else {
            (Self::INITIAL_LIMIT, Self::VALUES_MAX)
        };
        let recent_limits = (!keys_only).then(Vec::new);
        PageSizer { limit, target_limit: keys_max, recent_limits, keys_max, ceiling: keys_max, bytes: bytes.max(1) }
    }

    /// The number of keys to request next.
    pub fn limit(&self) -> i64 {
        self.limit
    }

    /// Skips the slow start, for callers that know that the link is fast and the entries are small.
    pub(super) fn begin_full(&mut self) {
        self.limit = self.cap();
    }

    /// Starts again for another resource, whose values may be much larger or smaller. The target size stays.
    pub(super) fn forget_value_sizes(&mut self) {
        if self.recent_limits.is_some() {
            *self = PageSizer::new(false, self.bytes);
        }
    }

    /// The limit for a lane that starts near `key`. An unseen resource starts small, because its values may be much
    /// larger.
    pub(super) fn limit_at(&self, key: &[u8]) -> i64 {
        let Some(recent) = self.recent_limits.as_ref().filter(|_| !key.is_empty()) else { return self.limit };
        recent.iter().find(|(seen, _)| seen == directory(key)).map_or(Self::INITIAL_LIMIT, |(_, limit)| *limit)
    }

    /// Target size of a page.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adapts the limit to a received page and its latency. `bytes_max` caps the target size.
    pub fn record_page(&mut self, page: &Page, took_ms: u64, bytes_max: usize) {
        let Some(last) = page.kvs.last() else { return };
        let bytes: usize = page.kvs.iter().map(|kv| kv.key.len() + kv.value.len() + 32).sum();
        if took_ms > PAGE_MS {
            let in_time = (bytes as u64 * PAGE_MS / took_ms) as usize;
            // Shrink by at most a factor of four, because the server may have stalled only once.
            self.bytes = in_time.clamp(self.bytes / 4, self.bytes).max(PAGE_BYTES_MIN.min(self.bytes));
        } else if took_ms < PAGE_MS / 2 && bytes >= self.bytes / 2 {
            self.bytes = (self.bytes * 2).min(bytes_max.max(1));
        }
        let fitting = (self.bytes as u64 * page.kvs.len() as u64 / bytes as u64).max(1) as i64;
        self.ceiling = (self.ceiling + 1 + self.ceiling / 32).min(self.keys_max);
        self.target_limit = fitting.min(self.cap()).min(self.ceiling);
        self.limit = self.target_limit.min(self.limit * 4);
        if let Some(recent) = &mut self.recent_limits {
            recent.insert(0, (directory(&last.key).to_vec(), self.limit));
            recent.truncate(Self::RECENT_LIMITS_MAX);
        }
    }

    /// Maximum keys per page. It scales with the target size, to limit the cost of unexpectedly large values on a slow
    /// link.
    fn cap(&self) -> i64 {
        ((self.keys_max as u64 * self.bytes as u64 / PAGE_BYTES as u64) as i64).clamp(Self::CAP_MIN, self.keys_max)
    }

    /// Lowers the limit after a page of `keys` keys was too large to receive.
    pub fn shrink_after_oversized_page(&mut self, keys: i64) {
        self.ceiling = self.ceiling.min(keys / 4).max(1);
        self.limit = self.limit.min(self.ceiling);
    }

    /// Shrinks the pages after a timeout.
    pub fn timed_out(&mut self) {
        self.limit = (self.limit / 4).max(1);
        self.bytes = (self.bytes / 4).max(PAGE_BYTES_MIN.min(self.bytes));
    }
}

/// The resource directory of a key, such as `/registry/secrets`.
pub fn directory(key: &[u8]) -> &[u8] {
    &key[..(0..key.len()).filter(|&at| key[at] == b'/').take(3).last().unwrap_or(0)]
}

/// The limit on pages in flight. It halves after a timeout, and grows by one after [`GOOD_PAGES`] timely pages.
///
/// A distant server gets extra lanes, so that the caller has work while a request travels. They grow by one with each fast
/// page and halve after a slow one, because more requests would only queue on a link that is full.
#[derive(Debug)]
pub(super) struct LaneLimit {
    current: usize,
    max: usize,
    extra: usize,
    extra_max: usize,
    /// The time of the fastest response.
    round_trip_ms: u64,
    timely_pages: u32,
    /// Size of the largest recent page, in bytes.
    largest_page_bytes: usize,
}

impl LaneLimit {
    pub(super) fn new(most: usize, begin: usize, extra_max: usize) -> Self {
        let max = most.max(1);
        let current = begin.clamp(1, max);
        LaneLimit { current, max, extra: 0, extra_max, round_trip_ms: u64::MAX, timely_pages: 0, largest_page_bytes: 0 }
    }

    /// The lanes that cover the round trip.
    pub(super) fn extra(&self) -> usize {
        self.extra.min((self.round_trip_ms / EXTRA_LANE_MS) as usize)
    }

    pub(super) fn current(&self) -> usize {
        self.current
    }

    /// The current limit, reduced while recent pages far exceed `page_bytes`, because all pages in flight may be that
    /// large.
    pub(super) fn limit_for(&self, page_bytes: usize) -> usize {
        let window_bytes = (self.max + self.extra()) * (page_bytes + page_bytes / 4);
        (window_bytes / self.largest_page_bytes.max(1)).clamp(1, self.current + self.extra())
    }

    pub(super) fn record_round_trip(&mut self, took_ms: u64) {
        self.round_trip_ms = self.round_trip_ms.min(took_ms);
    }

    pub(super) fn record_size(&mut self, bytes: usize) {
        self.largest_page_bytes = bytes.max(self.largest_page_bytes - self.largest_page_bytes / 128);
    }

    pub(super) fn record_latency(&mut self, took_ms: u64) {
        self.timely_pages = if took_ms > 2 * PAGE_MS { 0 } else { self.timely_pages + 1 };
        if self.timely_pages >= GOOD_PAGES && self.current < self.max {
            self.current += 1;
            self.timely_pages = 0;
        }
    }

    /// Adapts the extra lanes. A small page adds none, because it does not show that the link is fast.
    pub(super) fn record_transfer(&mut self, bytes: usize, took_ms: u64) {
        if took_ms >= PAGE_MS / 2 {
            self.extra /= 2;
        } else if bytes >= PAGE_BYTES_MIN && self.current == self.max {
            self.extra = (self.extra + 1).min(self.extra_max);
        }
    }

    pub(super) fn timed_out(&mut self) {
        self.current = (self.current / 2).max(1);
        self.extra = 0;
        self.timely_pages = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A limit of 9 lanes and up to 7 extra ones, after many pages that took one round trip each.
    fn limit_at(round_trip_ms: u64) -> LaneLimit {
        let mut limit = LaneLimit::new(9, 9, 7);
        limit.record_round_trip(round_trip_ms);
        (0..20).for_each(|_| limit.record_transfer(PAGE_BYTES, round_trip_ms));
        limit
    }

    #[test]
    fn lanes_grow_with_the_round_trip() {
        let lanes = [1, 30, 100, 600].map(|round_trip_ms| limit_at(round_trip_ms).limit_for(PAGE_BYTES));
        assert_eq!(lanes, [9, 11, 16, 16]);
    }

    #[test]
    fn busy_server_nearby_gets_no_extra_lanes() {
        let mut limit = limit_at(300);
        limit.record_round_trip(2);
        limit.record_round_trip(300);
        assert_eq!(limit.limit_for(PAGE_BYTES), 9);
    }

    #[test]
    fn small_pages_add_no_lanes() {
        let mut limit = LaneLimit::new(9, 9, 7);
        limit.record_round_trip(100);
        limit.record_transfer(1_000, 100);
        assert_eq!(limit.limit_for(PAGE_BYTES), 9);
    }

    #[test]
    fn full_link_loses_its_extra_lanes() {
        let mut limit = limit_at(100);
        (0..3).for_each(|_| limit.record_transfer(PAGE_BYTES, PAGE_MS));
        assert_eq!(limit.limit_for(PAGE_BYTES), 9);
    }

    #[test]
    fn extra_lanes_return_last_after_a_timeout() {
        let mut limit = limit_at(100);
        limit.timed_out();
        limit.record_transfer(PAGE_BYTES, 100);
        assert_eq!(limit.limit_for(PAGE_BYTES), 4);
    }

    #[test]
    fn large_pages_reduce_the_extra_lanes_too() {
        let mut limit = limit_at(100);
        limit.record_size(3 * PAGE_BYTES);
        assert_eq!(limit.limit_for(PAGE_BYTES), 6);
    }
}
