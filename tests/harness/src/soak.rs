//! Selects short test runs for `make test-all` and long ones for `make soak`.
//!
//! A test that repeats another with a different version, cipher or setup, or that needs minutes for a rare case, is marked
//! `#[ignore = "runs in make soak"]`.

use std::time::Duration;

use anyhow::{Context, Result};

/// Whether `ETCD_SYNC_SOAK` is set.
pub fn is_enabled() -> bool {
    std::env::var_os("ETCD_SYNC_SOAK").is_some()
}

/// `long` when `ETCD_SYNC_SOAK` is set, else `short`.
pub fn rounds(short: usize, long: usize) -> usize {
    if is_enabled() { long } else { short }
}

/// Like [`rounds`], for a duration in seconds.
pub fn seconds(short: u64, long: u64) -> Duration {
    Duration::from_secs(if is_enabled() { long } else { short })
}

/// Returns and prints the seed for a random test: `ETCD_SYNC_SEED`, or 1 if that is not set.
pub fn seed() -> Result<u64> {
    let seed = std::env::var("ETCD_SYNC_SEED").map_or(Ok(1), |text| text.parse());
    let seed = seed.context("ETCD_SYNC_SEED must be a number")?;
    println!("ETCD_SYNC_SEED={seed}");
    Ok(seed)
}

/// A time limit that the product promises. Load can make a test miss it, so only the long form checks it. The short form
/// checks that nothing hangs.
pub fn time_limit(promised: Duration) -> Duration {
    if is_enabled() { promised } else { promised.max(crate::exact::WAIT_TIMEOUT) }
}
