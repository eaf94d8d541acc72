//! Hashes of the primary's key sets, one per few thousand keys, built from a copy's pages and later changes. If the
//! standby's keys have the same hash, the sweep need not read that range of the primary again.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue};
use etcd_sync_core::scope::Scope;

/// The key sets of disjoint ranges.
#[derive(Debug, Default)]
pub(super) struct KeySets {
    by_start: BTreeMap<Bytes, KeySet>,
    /// A leased key was seen in scope. An event does not show whether its key had a lease before, so the hashes are
    /// then unreliable.
    has_leases: bool,
}

#[derive(Debug)]
struct KeySet {
    range: KeyRange,
    /// Number of keys when the pages were read.
    keys: u64,
    hash: u64,
}

impl KeySets {
    /// Checks an unfiltered page of the primary for leased keys.
    pub(super) fn detect_leases(&mut self, scope: &Scope, kvs: &[KeyValue]) {
        self.has_leases |= kvs.iter().any(|kv| kv.lease != 0 && scope.in_scope(&kv.key));
    }

    /// Adds a page's keys that are in scope. The new set is merged with adjacent sets, up to `keys_max` keys.
    pub(super) fn add(&mut self, range: &KeyRange, kvs: &[KeyValue], keys_max: u64) {
        let mut set = KeySet { range: range.clone(), keys: kvs.len() as u64, hash: sum(kvs) };
        let before =
            self.by_start.range(..range.start.clone()).next_back().filter(|(_, set)| set.range.end == range.start);
        for start in before.map(|(start, _)| start.clone()).into_iter().chain([range.end.clone()]) {
            if self.by_start.get(&start).is_some_and(|other| set.keys + other.keys <= keys_max)
                && let Some(other) = self.by_start.remove(&start)
            {
                set = KeySet {
                    range: set.range.span(other.range),
                    keys: set.keys + other.keys,
                    hash: set.hash.wrapping_add(other.hash),
                };
            }
        }
        self.by_start.insert(set.range.start.clone(), set);
    }

    /// Applies a change that is newer than its page. The caller must pass each such change exactly once.
    pub(super) fn on_change(&mut self, event: &Event) {
        let found = self.by_start.range_mut(..=event.key().clone()).next_back();
        let Some((_, set)) = found.filter(|(_, set)| set.range.contains(event.key())) else { return };
        match event {
            Event::Put(kv) if kv.lease != 0 => self.has_leases = true,
            Event::Put(kv) if kv.create_revision == kv.mod_revision => set.hash = set.hash.wrapping_add(hash(&kv.key)),
            Event::Put(_) => {}
            Event::Delete { key, .. } => set.hash = set.hash.wrapping_sub(hash(key)),
        }
    }

    /// Whether the primary is known to have exactly these keys in scope in `range`.
    pub(super) fn matches(&self, range: &KeyRange, kvs: &[KeyValue]) -> bool {
        !self.has_leases
            && self.by_start.get(&range.start).is_some_and(|set| set.range == *range && set.hash == sum(kvs))
    }

    /// Splits ranges at the boundaries of the sets.
    pub(super) fn cut(&self, ranges: &[KeyRange]) -> Vec<KeyRange> {
        ranges.iter().flat_map(|range| range.cut(self.by_start.keys())).collect()
    }
}

/// Sums the hashes, so that keys can be added and removed in any order.
fn sum(kvs: &[KeyValue]) -> u64 {
    kvs.iter().map(|kv| hash(&kv.key)).fold(0, u64::wrapping_add)
}

fn hash(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}
