//! Decides whether reads and watches request gzip. Compressed responses take etcd two to three times as long, which
//! pays off only if the network is the bottleneck.

use std::sync::Mutex;
use std::time::Duration;

use common_runtime::lock;

/// Round-trip time above which a server counts as remote.
const REMOTE_ROUND_TRIP: Duration = Duration::from_millis(5);

/// Throughput below which a link counts as slow: about half of etcd's gzip rate on one core.
const SLOW_BYTES_PER_SECOND: f64 = 30e6;

/// Minimum response size for a throughput sample. Smaller responses measure only latency.
const SAMPLE_BYTES: u64 = 128 * 1024;

/// Number of slow responses needed to enable gzip. A single one may be due to a busy machine.
const SLOW_SAMPLES_MIN: u32 = 3;

/// Ratio of fast to slow responses above which a high-latency link counts as fast. Even on a slow link, some responses
/// are read instantly from the socket buffer.
const FAST_TO_SLOW_RATIO: u32 = 3;

/// The configured compression mode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compression {
    /// Use gzip if the latency or the throughput shows that the network is the bottleneck.
    Auto,
    /// Use gzip if the server supports it.
    Gzip,
    #[default]
    None,
}

/// The compression mode and the network measurements for one cluster.
#[derive(Debug, Default)]
pub(crate) struct CompressionPolicy {
    configured_mode: Compression,
    seen: Mutex<NetworkSamples>,
}

#[derive(Debug, Default)]
struct NetworkSamples {
    /// A server has reported that it does not support gzip.
    gzip_unsupported: bool,
    has_low_latency: bool,
    slow_round_trips: u32,
    fast_responses: u32,
    slow_responses: u32,
}

impl CompressionPolicy {
    pub(crate) fn new(wanted: Compression) -> CompressionPolicy {
        CompressionPolicy { configured_mode: wanted, seen: Mutex::default() }
    }

    /// Whether to ask for gzip now.
    pub(crate) fn compresses(&self) -> bool {
        let seen = lock(&self.seen);
        let NetworkSamples { has_low_latency: near, slow_round_trips: far, slow_responses: slow, .. } = *seen;
        // With low latency, one fast response suffices, because a busy machine makes even loopback seem slow.
        let is_fast_link =
            seen.fast_responses > if near { 0 } else { slow.saturating_add(1).saturating_mul(FAST_TO_SLOW_RATIO) };
        let is_bottleneck = !is_fast_link && (slow >= SLOW_SAMPLES_MIN || (far >= SLOW_SAMPLES_MIN && !near));
        !seen.gzip_unsupported
            && (self.configured_mode == Compression::Gzip
                || (self.configured_mode == Compression::Auto && is_bottleneck))
    }

    /// Whether a response has shown that the server is nearby.
    pub(crate) fn has_low_latency(&self) -> bool {
        lock(&self.seen).has_low_latency
    }

    /// Records a latency sample.
    pub(crate) fn on_round_trip(&self, took: Duration) {
        let mut seen = lock(&self.seen);
        seen.has_low_latency = seen.has_low_latency || took < REMOTE_ROUND_TRIP;
        seen.slow_round_trips = seen.slow_round_trips.saturating_add(1);
    }

    /// Records a throughput sample, timed from the response's headers to its end. This excludes the server's processing
    /// time.
    pub(crate) fn on_body(&self, bytes: u64, took: Duration) {
        if bytes >= SAMPLE_BYTES {
            let mut seen = lock(&self.seen);
            let is_fast = bytes as f64 > SLOW_BYTES_PER_SECOND * took.as_secs_f64();
            let samples = if is_fast { &mut seen.fast_responses } else { &mut seen.slow_responses };
            *samples = samples.saturating_add(1);
        }
    }

    /// Disables gzip, because a server does not support it.
    pub(crate) fn on_gzip_unsupported(&self) {
        if !std::mem::replace(&mut lock(&self.seen).gzip_unsupported, true) {
            tracing::info!("etcd does not support gzip: continuing without compression");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn auto(round_trips_ms: &[u64], megabytes_in_ms: &[u64]) -> bool {
        let policy = CompressionPolicy::new(Compression::Auto);
        round_trips_ms.iter().for_each(|&ms| policy.on_round_trip(Duration::from_millis(ms)));
        megabytes_in_ms.iter().for_each(|&ms| policy.on_body(1_000_000, Duration::from_millis(ms)));
        policy.compresses()
    }

    #[test]
    fn gzip_is_enabled_for_slow_links_but_not_for_a_busy_machine() {
        assert!(auto(&[30, 31, 30], &[]));
        assert!(auto(&[1, 1, 1], &[80, 80, 80]));
        assert!(!auto(&[30, 1, 40, 50], &[80, 2, 80, 80]));
        assert!(!auto(&[30, 31, 30], &[8; 4]));
    }

    #[test]
    fn occasional_fast_response_does_not_disable_gzip() {
        assert!(auto(&[30, 31, 30], &[2]));
        assert!(auto(&[30, 31, 30], &[80, 2, 2, 80]));
    }
}
