//! Standby objects that are replaced by one with a different UID, and their local dependents.

use bytes::Bytes;

use super::Kind;
use super::bounded::BoundedMap;
use super::report::ConflictCollector;
use super::uid::Uid;
use etcd_sync_core::object::Owner;

/// Maximum number of dependents listed per replaced object.
const DEPENDENTS_NAMED: usize = 3;

#[derive(Debug)]
pub(super) struct Identities {
    /// Maps the UID of each replaced standby object to its key.
    replaced: BoundedMap<Uid, Bytes>,
    /// Local dependents by owner UID.
    owned: BoundedMap<Uid, Owned>,
}

#[derive(Debug, Default)]
struct Owned {
    count: u64,
    first: Vec<Bytes>,
}

impl Identities {
    pub fn new(max: usize) -> Self {
        Identities { replaced: BoundedMap::new(max), owned: BoundedMap::new(max) }
    }

    /// Records that the object with UID `old` is replaced.
    pub fn add_replaced(&mut self, key: &Bytes, old: &str) {
        self.replaced.entry(Uid::of(old), || key.clone());
    }

    /// Records a local object that the standby keeps.
    pub fn add_local(&mut self, key: &Bytes, owners: &[Owner]) {
        for owner in owners {
            let Some(owned) = self.owned.entry(Uid::of(&owner.uid), Owned::default) else { continue };
            owned.count += 1;
            if owned.first.len() < DEPENDENTS_NAMED {
                owned.first.push(key.clone());
            }
        }
    }

    pub fn finish(&self, found: &mut ConflictCollector, gaps: &mut Vec<String>) {
        let mut replaced: Vec<_> = self.replaced.iter().map(|(uid, key)| (self.owned.get(uid), key)).collect();
        // List objects with dependents first.
        replaced.sort_by_key(|(owned, key)| (owned.is_none(), *key));
        for (owned, key) in replaced {
            let Some(Owned { count, first }) = owned else {
                found.add(Kind::OtherUid, key, &[], "the replaced object has no dependents on the standby");
                continue;
            };
            let names: Vec<&[u8]> = first.iter().map(|key| &key[..]).collect();
            let detail = format!("dependents of the replaced object that the standby will delete: {count}");
            found.add(Kind::OtherUid, key, &names, detail);
        }
        if !self.replaced.is_complete() {
            gaps.push(format!("Only the first {} objects with a different UID are listed.", self.replaced.max()));
        }
        if !self.owned.is_complete() {
            gaps.push(format!(
                "The standby's own objects have more than {} owners, so some dependents of replaced objects may not \
                 be listed.",
                self.owned.max()
            ));
        }
    }
}
