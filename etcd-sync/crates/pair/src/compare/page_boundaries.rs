//! Page boundaries from the previous comparison. etcd counts all keys of a requested range, even beyond the limit. So
//! the next comparison requests ranges of about one page, instead of the whole remaining range for each page.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};

/// Keys per range: 10% below the page size, as room for new keys.
const KEYS_PER_PAGE: u64 = 9_000;
const VALUES_PER_PAGE: u64 = 1_800;

/// Evenly spaced keys of the primary, in order.
#[derive(Clone, Debug, Default)]
pub struct PageBoundaries {
    boundaries: Vec<Bytes>,
    keys: u64,
}

impl PageBoundaries {
    /// Adds the next keys of a scan.
    pub fn add(&mut self, kvs: &[KeyValue]) {
        for kv in kvs {
            self.keys += 1;
            if self.keys.is_multiple_of(VALUES_PER_PAGE) {
                self.boundaries.push(Bytes::copy_from_slice(&kv.key));
            }
        }
    }

    /// The number of scanned keys.
    pub fn keys(&self) -> u64 {
        self.keys
    }

    /// Splits `ranges` into parts of about one page.
    pub fn split(&self, ranges: &[KeyRange], keys_only: bool) -> Vec<KeyRange> {
        let stride = if keys_only { KEYS_PER_PAGE / VALUES_PER_PAGE } else { 1 };
        ranges.iter().flat_map(|range| range.cut(self.boundaries.iter().step_by(stride as usize))).collect()
    }
}
