//! Divides the faults of a long test among several processes, because the test mostly waits.

use anyhow::{Context, Result, ensure};

const USAGE: &str = "ETCD_SYNC_SHARD must be INDEX/COUNT, such as 1/4";

/// The faults of one process.
pub struct Shard {
    /// From 1 to `count`.
    index: usize,
    count: usize,
}

impl Shard {
    /// Reads `ETCD_SYNC_SHARD`. Without it, the process runs all faults.
    pub fn from_environment() -> Result<Shard> {
        let Ok(text) = std::env::var("ETCD_SYNC_SHARD") else { return Ok(Shard { index: 1, count: 1 }) };
        let (index, count) = text.split_once('/').context(USAGE)?;
        let shard = Shard { index: index.parse().context(USAGE)?, count: count.parse().context(USAGE)? };
        ensure!((1..=shard.count).contains(&shard.index), USAGE);
        Ok(shard)
    }

    /// This process's share of the numbers from 1 to `last`.
    pub fn numbers(&self, last: usize) -> impl Iterator<Item = usize> + use<> {
        (self.index..=last).step_by(self.count)
    }
}
