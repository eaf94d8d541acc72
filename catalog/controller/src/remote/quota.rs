//! The share of memory and processor time that one cluster may use.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use etcd_sync_catalog_core::pace::Pace;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

/// Maximum number of bytes that all responses of one cluster buffer together.
pub const BUFFERED_BYTES_MAX: usize = 32 << 20;
/// The rate of watches, and the base rate of lists.
const BYTES_PER_SECOND: f64 = (8 << 20) as f64;
/// Burst size of the rate limit, expressed as time at the permitted rate.
const BURST: Duration = Duration::from_millis(250);

/// The limits that the requests to one cluster share.
#[derive(Default)]
pub struct Quota {
    buffered: AtomicUsize,
    /// The time at which all bytes received so far would have arrived at the permitted rate.
    throttled_until: Mutex<Option<Instant>>,
    pace: Mutex<Pace>,
}

/// The bytes that one response buffers.
pub struct Reservation<'a> {
    quota: &'a Quota,
    bytes: usize,
}

impl Quota {
    /// Waits until the rate limit allows `bytes` more bytes. Yields to other tasks even if no wait is needed.
    pub async fn throttle(&self, bytes: usize) {
        let now = Instant::now();
        let until = {
            let mut throttled_until = self.throttled_until.lock().expect("no panic while the lock is held");
            let from = throttled_until.map_or(now, |until| until.max(now));
            *throttled_until.insert(from + Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND))
        };
        if until > now + BURST { sleep_until(until - BURST).await } else { yield_now().await }
    }

    /// The pace of the cluster's lists.
    pub fn pace(&self) -> MutexGuard<'_, Pace> {
        self.pace.lock().expect("no panic while the lock is held")
    }

    /// An empty reservation.
    pub fn reserve(&self) -> Reservation<'_> {
        Reservation { quota: self, bytes: 0 }
    }
}

impl Reservation<'_> {
    /// Sets the size. Returns false if it grew and the cluster is now over its limit.
    pub fn resize(&mut self, bytes: usize) -> bool {
        let old = std::mem::replace(&mut self.bytes, bytes);
        if bytes <= old {
            self.quota.buffered.fetch_sub(old - bytes, Ordering::Relaxed);
            return true;
        }
        self.quota.buffered.fetch_add(bytes - old, Ordering::Relaxed) + (bytes - old) <= BUFFERED_BYTES_MAX
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_share_buffer_limit_and_are_released_on_drop() {
        let quota = Quota::default();
        let mut first = quota.reserve();
        let mut second = quota.reserve();
        assert!(first.resize(BUFFERED_BYTES_MAX - 1) && second.resize(1));
        assert!(!second.resize(2));
        drop(first);
        assert!(second.resize(BUFFERED_BYTES_MAX));
    }

    #[tokio::test]
    async fn throttle_delays_input_above_burst_size() {
        let quota = Quota::default();
        let start = Instant::now();
        for _ in 0..4 {
            quota.throttle(1 << 20).await;
        }
        assert!(start.elapsed() >= Duration::from_millis(500) - BURST);
    }
}
