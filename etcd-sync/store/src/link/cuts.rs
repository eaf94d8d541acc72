//! Where the last comparison found a page's worth of keys to end. The next one asks for exactly these ranges, so etcd counts no key twice.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};

/// A tenth less than a page holds, for the keys that come until the next time.
const KEYS: u64 = 9_000;
const VALUES: u64 = 1_800;

/// Every so many keys of the primary, in their order.
#[derive(Clone, Debug, Default)]
pub struct Cuts {
    at: Vec<Bytes>,
    keys: u64,
}

impl Cuts {
    /// The next keys.
    pub(super) fn add(&mut self, kvs: &[KeyValue]) {
        for kv in kvs {
            self.keys += 1;
            if self.keys.is_multiple_of(VALUES) {
                self.at.push(Bytes::copy_from_slice(&kv.key));
            }
        }
    }

    /// How many keys there were.
    pub(super) fn keys(&self) -> u64 {
        self.keys
    }

    /// The same keys, in parts of one page.
    pub(super) fn of(&self, ranges: &[KeyRange], keys_only: bool) -> Vec<KeyRange> {
        let every = if keys_only { KEYS / VALUES } else { 1 };
        ranges.iter().flat_map(|range| range.cut(self.at.iter().step_by(every as usize))).collect()
    }
}
