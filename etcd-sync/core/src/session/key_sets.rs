//! Which keys the primary had in the pages of a copy, as one hash for some thousands. Where the standby has just these, and the primary's watch has
//! brought no change since, the sweep need not read the primary again.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};

use bytes::Bytes;

use crate::etcd::kv::{Event, KeyRange, KeyValue, Revision};

/// Disjoint ranges by their start.
#[derive(Debug, Default)]
pub(super) struct KeySets(BTreeMap<Bytes, KeySet>);

#[derive(Debug)]
struct KeySet {
    range: KeyRange,
    keys: u64,
    /// `None`: one of them has changed.
    hash: Option<u64>,
    /// The primary's revision at the oldest of its pages.
    read_at: Revision,
}

impl KeySets {
    /// Adds the keys in scope of a page. It is joined with its neighbours, up to `keys_max`.
    pub(super) fn add(&mut self, range: &KeyRange, kvs: &[KeyValue], read_at: Revision, keys_max: u64) {
        let mut set = KeySet { range: range.clone(), keys: kvs.len() as u64, hash: Some(hash(kvs)), read_at };
        let before = self.0.range(..range.start.clone()).next_back().filter(|(_, set)| set.range.end == range.start);
        for start in before.map(|(start, _)| start.clone()).into_iter().chain([range.end.clone()]) {
            if self.0.get(&start).is_some_and(|other| set.keys + other.keys <= keys_max)
                && let Some(other) = self.0.remove(&start)
            {
                set = KeySet {
                    range: set.range.span(other.range),
                    keys: set.keys + other.keys,
                    hash: set.hash.zip(other.hash).map(|(one, other)| one.wrapping_add(other)),
                    read_at: set.read_at.min(other.read_at),
                };
            }
        }
        self.0.insert(set.range.start.clone(), set);
    }

    /// A key in scope has changed on the primary. No page that is older may be added after this.
    pub(super) fn on_change(&mut self, event: &Event) {
        if let Some((_, set)) = self.0.range_mut(..=event.key().clone()).next_back()
            && set.range.contains(event.key())
            && event.revision() > set.read_at
        {
            set.hash = None;
        }
    }

    /// Whether the primary is known to have exactly these keys in scope there.
    pub(super) fn holds(&self, range: &KeyRange, kvs: &[KeyValue]) -> bool {
        let is_same = |set: &KeySet| set.range == *range && set.keys == kvs.len() as u64 && set.hash == Some(hash(kvs));
        self.0.get(&range.start).is_some_and(is_same)
    }

    /// The same ranges, cut where a set begins.
    pub(super) fn cut(&self, ranges: &[KeyRange]) -> Vec<KeyRange> {
        ranges.iter().flat_map(|range| range.cut(self.0.keys())).collect()
    }
}

/// A sum, so that those of two pages make that of both.
fn hash(kvs: &[KeyValue]) -> u64 {
    let of_key = |kv: &KeyValue| {
        let mut hasher = DefaultHasher::new();
        hasher.write(&kv.key);
        hasher.finish()
    };
    kvs.iter().map(of_key).fold(0, u64::wrapping_add)
}
