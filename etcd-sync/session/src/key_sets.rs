//! Which keys the primary has, by the pages of a copy and the changes since, as one hash for some thousands. Where the standby has just these, the
//! sweep need not read the primary again.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue};
use etcd_sync_core::scope::Scope;

/// Disjoint ranges.
#[derive(Debug, Default)]
pub(super) struct KeySets {
    by_start: BTreeMap<Bytes, KeySet>,
    /// A key was met that only its lease keeps out of scope. No change tells whether its key had one before, so the sets prove nothing.
    has_leases: bool,
}

#[derive(Debug)]
struct KeySet {
    range: KeyRange,
    /// As many as its pages had.
    keys: u64,
    hash: u64,
}

impl KeySets {
    /// Looks at a page of the primary before anything is taken out of it.
    pub(super) fn look_for_leases(&mut self, scope: &Scope, kvs: &[KeyValue]) {
        self.has_leases |= kvs.iter().any(|kv| kv.lease != 0 && scope.in_scope(&kv.key));
    }

    /// Adds the keys in scope of a page. It is joined with its neighbours, up to `keys_max`.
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

    /// A key in scope has changed on the primary after its page. Each such change must be told, and only once.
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

    /// Whether the primary is known to have exactly these keys in scope there.
    pub(super) fn holds(&self, range: &KeyRange, kvs: &[KeyValue]) -> bool {
        !self.has_leases
            && self.by_start.get(&range.start).is_some_and(|set| set.range == *range && set.hash == sum(kvs))
    }

    /// The same ranges, cut where a set begins.
    pub(super) fn cut(&self, ranges: &[KeyRange]) -> Vec<KeyRange> {
        ranges.iter().flat_map(|range| range.cut(self.by_start.keys())).collect()
    }
}

/// A sum, so that keys can be added and taken out in any order.
fn sum(kvs: &[KeyValue]) -> u64 {
    kvs.iter().map(|kv| hash(&kv.key)).fold(0, u64::wrapping_add)
}

fn hash(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}
