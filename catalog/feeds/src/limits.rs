//! The rate limits of a cluster's fills.

use common_runtime::flags::{self, ValueError};
use etcd_sync_catalog_core::pace::Pace;
use etcd_sync_config::reads::pace::{ReadCost, ReadLimiter, ReadThrottle};

/// The base rates of the adaptive limits.
const BASE_KEYS_PER_SECOND: u64 = 20_000;
const BASE_BYTES_PER_SECOND: u64 = 4 << 20;

/// The value of a rate limit's flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RateLimit {
    /// The rate follows a [`Pace`].
    Auto,
    /// A hard limit for each second, or 0 for none.
    Fixed(u64),
}

/// The limits that all readers of one cluster share.
#[derive(Debug)]
pub(crate) struct ReadLimits {
    fixed: ReadLimiter,
    /// Whether `fixed` limits anything.
    pub has_fixed_rate: bool,
    /// The base rates of the limits that adapt, if any does.
    adaptive: Option<ReadLimiter>,
}

impl RateLimit {
    pub fn parse_keys(text: &str) -> Result<RateLimit, String> {
        RateLimit::parse(text, flags::number(0, u64::MAX))
    }

    pub fn parse_bytes(text: &str) -> Result<RateLimit, String> {
        RateLimit::parse(text, flags::bytes)
    }

    fn parse(text: &str, parse_rate: impl Fn(&str) -> Result<u64, ValueError>) -> Result<RateLimit, String> {
        match text {
            "auto" => Ok(RateLimit::Auto),
            _ => parse_rate(text).map(RateLimit::Fixed).map_err(|problem| format!("{problem}; or auto")),
        }
    }

    /// The fixed rate and the adaptive base rate. The one that does not apply is 0.
    fn rates(self, base: u64) -> (u64, u64) {
        match self {
            RateLimit::Auto => (0, base),
            RateLimit::Fixed(rate) => (rate, 0),
        }
    }
}

impl ReadLimits {
    pub fn new(keys: RateLimit, bytes: RateLimit) -> ReadLimits {
        let is_adaptive = [keys, bytes].contains(&RateLimit::Auto);
        let keys = keys.rates(BASE_KEYS_PER_SECOND);
        let bytes = bytes.rates(BASE_BYTES_PER_SECOND);
        ReadLimits {
            fixed: ReadLimiter::new(keys.0, bytes.0),
            has_fixed_rate: keys.0 > 0 || bytes.0 > 0,
            adaptive: is_adaptive.then(|| ReadLimiter::new(keys.1, bytes.1)),
        }
    }

    pub fn is_adaptive(&self) -> bool {
        self.adaptive.is_some()
    }

    /// Waits until the limits allow another read after this one.
    pub async fn throttle(&self, work: ReadCost, pace: Pace) {
        let charge = async |limiter: Option<&ReadLimiter>, work| {
            if let Some(limiter) = limiter {
                ReadThrottle { limiter, urgent: false, awaited: &|| false }.charge(work).await;
            }
        };
        tokio::join!(charge(Some(&self.fixed), work), charge(self.adaptive.as_ref(), work.at_speed(pace.speed())));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use common_etcd_core::kv::KeyValue;
    use tokio::time::Instant;

    use super::*;

    /// The whole seconds that 40,000 keys with 40 MiB take.
    async fn seconds(keys: &str, bytes: &str, pace: Pace) -> u64 {
        let limits = ReadLimits::new(RateLimit::parse_keys(keys).unwrap(), RateLimit::parse_bytes(bytes).unwrap());
        let kv =
            KeyValue { key: "k".into(), value: vec![0; 1_027].into(), create_revision: 1, mod_revision: 1, lease: 0 };
        let started_at = Instant::now();
        limits.throttle(ReadCost::remote(&vec![kv; 40_000]), pace).await;
        (started_at.elapsed() + Duration::from_millis(500)).as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn only_automatic_limits_follow_the_pace() {
        let mut fast = Pace::default();
        (0..10).for_each(|_| fast.record_response(false));
        for (keys, bytes, expected) in [
            ("auto", "auto", [10, 0]),
            ("auto", "2M", [20, 20]),
            ("10000", "auto", [10, 4]),
            ("auto", "0", [2, 0]),
            ("0", "0", [0, 0]),
        ] {
            let found = [seconds(keys, bytes, Pace::default()).await, seconds(keys, bytes, fast).await];
            assert_eq!(found, expected, "{keys} {bytes}");
        }
    }
}
