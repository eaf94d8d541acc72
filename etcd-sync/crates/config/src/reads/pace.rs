//! Rate limits for bulk reads, so that they do not slow down a cluster that serves users.

use std::ops::Add;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::Duration;

use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::pager::KEYS_PER_SAMPLE;
use tokio::time::Instant;

/// After an idle period, a reader may use this much time's worth of the rate limit without waiting.
const BURST: Duration = Duration::from_millis(100);

/// Like [`BURST`], for the bytes of reads that a client waits for. It is large enough for an occasional on-demand
/// comparison to run at full speed.
const AWAITED_BURST: Duration = Duration::from_secs(30 * 60);

/// The limit of [`ReadThrottle::shared`]. It is twice the monitor's default, because an operator waits for these reads.
const SHARED_KEYS_PER_SECOND: u64 = 400_000;

/// Upper bound of the protobuf overhead per key: revisions, version and field tags.
const KEY_OVERHEAD_BYTES: usize = 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadCost {
    keys: u64,
    /// Bytes transferred between the sites.
    bytes: u64,
}

impl ReadCost {
    /// The cost of reading from the other site, where both keys and bytes count.
    pub fn remote(kvs: &[KeyValue]) -> ReadCost {
        let bytes: usize = kvs.iter().map(|kv| KEY_OVERHEAD_BYTES + kv.key.len() + kv.value.len()).sum();
        ReadCost { bytes: bytes as u64, ..ReadCost::local(kvs) }
    }

    /// The bytes of listing these keys and sampling their values, which a scan reads before the values.
    pub fn listing(kvs: &[KeyValue]) -> ReadCost {
        let bytes: usize =
            kvs.iter().map(|kv| KEY_OVERHEAD_BYTES + kv.key.len() + kv.value.len() / KEYS_PER_SAMPLE).sum();
        ReadCost { keys: 0, bytes: bytes as u64 }
    }

    /// The cost of reading from the local site, where only keys count.
    pub fn local(kvs: &[KeyValue]) -> ReadCost {
        ReadCost { keys: kvs.len() as u64, bytes: 0 }
    }

    /// The cost to charge for reading at a multiple of a limit's rate.
    pub fn at_speed(self, speed: f64) -> ReadCost {
        ReadCost { keys: (self.keys as f64 / speed) as u64, bytes: (self.bytes as f64 / speed) as u64 }
    }
}

impl Add for ReadCost {
    type Output = ReadCost;

    fn add(self, other: ReadCost) -> ReadCost {
        ReadCost { keys: self.keys + other.keys, bytes: self.bytes + other.bytes }
    }
}

/// A shared limit on keys and bytes per second.
#[derive(Debug)]
pub struct ReadLimiter {
    keys: Budget,
    bytes: Budget,
    /// Separate byte budget for reads that a client is waiting for.
    awaited_bytes: Budget,
}

/// One reader's handle on a rate limit.
#[derive(Clone, Copy)]
pub struct ReadThrottle<'a> {
    pub limiter: &'a ReadLimiter,
    /// Urgent reads queue only behind other urgent reads.
    pub urgent: bool,
    /// Returns whether a client is currently waiting for the result.
    pub awaited: &'a (dyn Fn() -> bool + Sync),
}

impl ReadThrottle<'_> {
    /// The limit that all bulk reads of this process share, unless they have one of their own.
    pub fn shared() -> ReadThrottle<'static> {
        static LIMITER: LazyLock<ReadLimiter> = LazyLock::new(|| ReadLimiter::new(SHARED_KEYS_PER_SECOND, 0));
        ReadThrottle { limiter: &LIMITER, urgent: false, awaited: &|| true }
    }

    /// Sleeps long enough to keep the completed `work` within the limit.
    pub async fn charge(&self, work: ReadCost) {
        let awaited = (self.awaited)();
        let Some(until) = self.limiter.reserve(Instant::now(), work, self.urgent, awaited) else { return };
        // End the sleep early if a client starts to wait.
        while Instant::now() < until && (self.awaited)() == awaited {
            tokio::time::sleep_until(until.min(Instant::now() + BURST)).await;
        }
    }
}

impl ReadLimiter {
    /// Creates a limiter. A rate of 0 means unlimited.
    pub fn new(keys_per_second: u64, bytes_per_second: u64) -> Self {
        ReadLimiter {
            keys: Budget::new(keys_per_second, BURST),
            bytes: Budget::new(bytes_per_second, BURST),
            awaited_bytes: Budget::new(bytes_per_second, AWAITED_BURST),
        }
    }

    /// The number of keys that may be read at once, if they have a limit.
    pub fn keys_per_burst(&self) -> Option<usize> {
        let per_second = self.keys.per_second;
        (per_second > 0).then(|| (per_second as f64 * BURST.as_secs_f64()) as usize)
    }

    /// Charges `work` and returns when the reader may continue, or `None` if no limit applies.
    fn reserve(
        &self,
        now: Instant,
        ReadCost { keys, bytes }: ReadCost,
        urgent: bool,
        awaited: bool,
    ) -> Option<Instant> {
        let byte_budget = if awaited { &self.awaited_bytes } else { &self.bytes };
        self.keys.reserve(now, keys, urgent).max(byte_budget.reserve(now, bytes, urgent))
    }
}

/// One rate limit and its usage.
#[derive(Debug)]
struct Budget {
    per_second: u64,
    /// See [`BURST`].
    burst: Duration,
    /// The times at which the rate limit has covered all urgent reads so far, and all reads so far.
    used_until: Mutex<[Option<Instant>; 2]>,
}

impl Budget {
    fn new(per_second: u64, burst: Duration) -> Self {
        Budget { per_second, burst, used_until: Mutex::default() }
    }

    fn reserve(&self, now: Instant, units: u64, urgent: bool) -> Option<Instant> {
        if units == 0 || self.per_second == 0 {
            return None;
        }
        let cost = Duration::from_secs_f64(units as f64 / self.per_second as f64);
        let mut reserved_until = self.used_until.lock().unwrap_or_else(PoisonError::into_inner);
        let [urgent_until, all_until] = &mut *reserved_until;
        let after = |used: Option<Instant>| used.map_or(now, |used| used.max(now)) + cost;
        let all = *all_until.insert(after(*all_until));
        let until = if urgent { *urgent_until.insert(after(*urgent_until)) } else { all };
        Some(until.checked_sub(self.burst).unwrap_or(now).max(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seconds that `pages` pages of 100 keys and 1,000 bytes take.
    fn seconds(pace: &ReadLimiter, pages: usize, awaited: bool) -> f64 {
        let began = Instant::now();
        let work = ReadCost { keys: 100, bytes: 1_000 };
        let end = (0..pages).fold(began, |now, _| pace.reserve(now, work, true, awaited).unwrap_or(now));
        (end - began).as_secs_f64()
    }

    #[test]
    fn slower_of_the_key_and_byte_limits_applies() {
        for (keys, bytes, expected) in [(1_000, 0, 5.0), (1_000, 5_000, 10.0), (0, 0, 0.0)] {
            let found = seconds(&ReadLimiter::new(keys, bytes), 50, false);
            assert!((found - expected).abs() < 0.11, "{found} for {expected}");
        }
    }

    #[test]
    fn on_demand_reads_may_burst_above_byte_rate_limit_but_not_key_rate_limit() {
        let waited = seconds(&ReadLimiter::new(1_000, 100), 50, true);
        assert!((waited - 5.0).abs() < 0.11, "{waited}");
        let pace = ReadLimiter::new(0, 100);
        // 200,000 bytes take 2,000 seconds, of which the burst covers 1,800.
        let waited = seconds(&pace, 200, true);
        assert!((waited - 200.0).abs() < 0.11, "{waited}");
        // Periodic comparisons have their own budget.
        let waited = seconds(&pace, 1, false);
        assert!((waited - 10.0).abs() < 0.11, "{waited}");
    }

    #[test]
    fn urgent_reads_do_not_queue_behind_others() {
        let pace = ReadLimiter::new(1_000, 0);
        let now = Instant::now();
        let work = ReadCost { keys: 1_000, bytes: 0 };
        let seconds = |urgent| (pace.reserve(now, work, urgent, false).unwrap() + BURST - now).as_secs();
        assert_eq!([seconds(false), seconds(false), seconds(true), seconds(true), seconds(false)], [1, 2, 1, 2, 5]);
    }

    #[test]
    fn idle_time_does_not_increase_the_burst() {
        let pace = ReadLimiter::new(1_000, 0);
        let reserve = |now, keys| pace.reserve(now, ReadCost { keys, bytes: 0 }, true, false).unwrap();
        let later = reserve(Instant::now(), 1) + Duration::from_secs(60);
        assert_eq!(reserve(later, 1_000) - later, Duration::from_secs(1) - BURST);
    }
}
