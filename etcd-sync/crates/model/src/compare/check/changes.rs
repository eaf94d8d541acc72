//! Matches the changes made on both clusters since the last comparison.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::side::{Side, Sides};

/// Changes that are not compared yet: a key and a hash for each.
#[derive(Debug, Default)]
pub struct Changes {
    /// Randomly keyed, so that hash collisions cannot be crafted.
    hasher: RandomState,
    queues: Sides<VecDeque<(Revision, Bytes, Option<u64>)>>,
}

impl Changes {
    /// Records a put, or a deletion if `value` is `None`. Must be called in revision order.
    pub fn add(&mut self, side: Side, revision: Revision, key: &[u8], value: Option<&[u8]>) {
        let hash = value.map(|value| self.hasher.hash_one(value));
        self.queues.get_mut(side).push_back((revision, Bytes::copy_from_slice(key), hash));
    }

    pub fn waiting(&self) -> usize {
        self.queues.primary.len() + self.queues.standby.len()
    }

    /// Drains the changes up to `revisions`. Returns each key, and whether its last change is equal on both sides. If
    /// not, the caller must read the key to compare it.
    pub fn drain_until(&mut self, revisions: Sides<Revision>) -> impl Iterator<Item = (Bytes, bool)> + use<> {
        let mut last: HashMap<Bytes, Sides<Option<Option<u64>>>> = HashMap::new();
        for side in Side::BOTH {
            while let Some((_, key, hash)) =
                self.queues.get_mut(side).pop_front_if(|(at, ..)| *at <= *revisions.get(side))
            {
                *last.entry(key).or_default().get_mut(side) = Some(hash);
            }
        }
        last.into_iter().map(|(key, sides)| (key, sides.primary == sides.standby))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_change_up_to_the_given_revisions_is_compared() {
        let mut changes = Changes::default();
        for (revision, key, value) in
            [(1, "folded", "a"), (2, "folded", "b"), (3, "lost", "a"), (4, "edited", "a"), (9, "later", "a")]
        {
            changes.add(Side::Primary, revision, key.as_bytes(), Some(value.as_bytes()));
        }
        for (revision, key, value) in [(11, "folded", Some("b")), (12, "edited", Some("x")), (13, "deleted", None)] {
            changes.add(Side::Standby, revision, key.as_bytes(), value.map(str::as_bytes));
        }
        let mut found: Vec<_> = changes.drain_until(Sides { primary: 4, standby: 13 }).collect();
        found.sort();
        assert_eq!(
            found,
            [("deleted", false), ("edited", false), ("folded", true), ("lost", false)]
                .map(|(key, same)| (key.into(), same))
        );
        assert_eq!(changes.waiting(), 1);
    }
}
