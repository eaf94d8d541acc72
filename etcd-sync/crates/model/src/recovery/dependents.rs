//! Predicts which objects the garbage collector deletes when their owners disappear.
//!
//! Source: `attemptToDeleteItem` in kubernetes/pkg/controller/garbagecollector, which deletes an object once none of its
//! owners exists.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use etcd_sync_core::object::Header;
use etcd_sync_core::scope::content;

/// An object, without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectId {
    pub key: Bytes,
    pub uid: String,
    pub has_finalizers: bool,
}

impl ObjectId {
    pub fn new(key: &[u8], header: &Header) -> ObjectId {
        // Copy the key, because a slice would keep the whole response in memory.
        let key = Bytes::copy_from_slice(key);
        ObjectId { key, uid: header.uid.clone(), has_finalizers: !header.finalizers.is_empty() }
    }
}

/// The objects of a cluster that have owners.
#[derive(Clone, Debug, Default)]
pub struct Ownership {
    /// Each object, with the number of its owners.
    dependents: Vec<(ObjectId, usize)>,
    /// The positions in `dependents`, by the UID of an owner.
    by_owner: HashMap<String, Vec<usize>>,
}

impl Ownership {
    pub fn add(&mut self, key: &[u8], header: &Header) {
        let owners: HashSet<String> = content::owners(header).into_iter().map(|owner| owner.uid).collect();
        if owners.is_empty() {
            return;
        }
        let position = self.dependents.len();
        self.dependents.push((ObjectId::new(key, header), owners.len()));
        for owner in owners {
            self.by_owner.entry(owner).or_default().push(position);
        }
    }

    /// The UIDs of all owners of these objects, at any depth.
    pub fn ancestors(&self, objects: &[ObjectId]) -> HashSet<String> {
        let mut found: HashSet<String> = objects.iter().map(|object| object.uid.clone()).collect();
        loop {
            let is_found = |position: &usize| found.contains(&self.dependents[*position].0.uid);
            let owners =
                self.by_owner.iter().filter(|(uid, owned)| !found.contains(*uid) && owned.iter().any(is_found));
            let owners: Vec<String> = owners.map(|(uid, _)| uid.clone()).collect();
            if owners.is_empty() {
                return found;
            }
            found.extend(owners);
        }
    }

    /// The objects that are deleted because their owners are not among the `present` UIDs, at any depth, in key order.
    pub fn orphans(self, present: &HashSet<String>) -> Vec<ObjectId> {
        let absent = self.by_owner.keys().filter(|uid| !present.contains(*uid)).cloned().collect();
        self.collected(&absent)
    }

    /// The other objects that are deleted after those with the UIDs `removed`, at any depth, in key order.
    pub fn collected(mut self, removed: &HashSet<String>) -> Vec<ObjectId> {
        let mut collected = Vec::new();
        let mut absent = Vec::from_iter(removed.iter().cloned());
        while let Some(owner) = absent.pop() {
            for position in self.by_owner.remove(&owner).unwrap_or_default() {
                let (object, owners_left) = &mut self.dependents[position];
                *owners_left -= 1;
                if *owners_left == 0 && !removed.contains(&object.uid) {
                    absent.push(object.uid.clone());
                    collected.push(object.clone());
                }
            }
        }
        collected.sort_by(|a, b| a.key.cmp(&b.key));
        collected
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use etcd_sync_core::object::Owner;
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    const OBJECTS: usize = 9;

    proptest! {
        #[test]
        fn prediction_equals_a_collector_that_runs_until_nothing_changes(
            owners in vec(vec(0..OBJECTS, 0..3), OBJECTS),
            removed in btree_set(0..OBJECTS, 0..4),
        ) {
            let mut ownership = Ownership::default();
            for (object, owners) in owners.iter().enumerate() {
                let owners = owners.iter().map(|owner| Owner { uid: owner.to_string(), ..Owner::default() }).collect();
                let header = Header { uid: object.to_string(), owners, ..Header::default() };
                ownership.add(object.to_string().as_bytes(), &header);
            }
            let predicted = ownership.collected(&removed.iter().map(ToString::to_string).collect());

            let mut absent: BTreeSet<usize> = removed.clone();
            for _ in 0..OBJECTS {
                for (object, owners) in owners.iter().enumerate() {
                    if !owners.is_empty() && owners.iter().all(|owner| absent.contains(owner)) {
                        absent.insert(object);
                    }
                }
            }
            let expected = Vec::from_iter(absent.difference(&removed).map(ToString::to_string));
            prop_assert_eq!(Vec::from_iter(predicted.into_iter().map(|object| object.uid)), expected);
        }
    }
}
