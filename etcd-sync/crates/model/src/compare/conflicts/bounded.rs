//! A size-limited map that records overflow.

use std::borrow::Borrow;
use std::collections::BTreeMap;

/// Keeps the first `max` keys and drops the others.
#[derive(Debug)]
pub(super) struct BoundedMap<K, V> {
    map: BTreeMap<K, V>,
    max: usize,
    overflowed: bool,
}

impl<K: Ord, V> BoundedMap<K, V> {
    pub fn new(max: usize) -> Self {
        BoundedMap { map: BTreeMap::new(), max, overflowed: false }
    }

    /// Returns the entry, inserting it if there is room.
    pub fn entry(&mut self, key: K, make: impl FnOnce() -> V) -> Option<&mut V> {
        if self.map.len() >= self.max && !self.map.contains_key(&key) {
            self.overflowed = true;
            return None;
        }
        Some(self.map.entry(key).or_insert_with(make))
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.map.get(key)
    }

    /// Whether no key was dropped.
    pub fn is_complete(&self) -> bool {
        !self.overflowed
    }

    pub fn max(&self) -> usize {
        self.max
    }

    /// The entries in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.map.iter()
    }
}
