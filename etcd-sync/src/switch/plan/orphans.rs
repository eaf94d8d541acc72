//! Finds the objects that the standby's garbage collector will delete because their owners are missing.

use std::collections::{HashMap, HashSet};

use etcd_sync_core::object::Header;
use etcd_sync_core::scope::content;

/// Collects objects in any order, and finds those without an owner.
#[derive(Debug, Default)]
pub struct Orphans {
    present: HashSet<Box<str>>,
    owned: Vec<Owned>,
}

#[derive(Debug)]
struct Owned {
    key: Box<str>,
    uid: Box<str>,
    owners: Vec<Box<str>>,
}

impl Orphans {
    /// Adds an object of the standby, in scope or not. `key` is in printable form.
    pub fn add(&mut self, key: &str, header: &Header) {
        let uid: Box<str> = header.uid.as_str().into();
        let owners: Vec<Box<str>> = content::owners(header).into_iter().map(|owner| owner.uid.into()).collect();
        if !owners.is_empty() {
            self.owned.push(Owned { key: key.into(), uid: uid.clone(), owners });
        }
        self.present.insert(uid);
    }

    /// The sorted keys of the objects whose owners are all absent, and of their dependents. An object with one
    /// remaining owner stays (kube-controller-manager, garbagecollector.go, attemptToDeleteItem).
    pub fn into_keys(self) -> Vec<Box<str>> {
        let Orphans { present, owned } = self;
        let mut dependents: HashMap<&str, Vec<usize>> = HashMap::new();
        let mut alive: Vec<usize> = Vec::with_capacity(owned.len());
        for (index, object) in owned.iter().enumerate() {
            let present_owners = object.owners.iter().filter(|owner| present.contains(*owner));
            alive.push(present_owners.map(|owner| dependents.entry(owner).or_default().push(index)).count());
        }
        let mut orphan_queue: Vec<usize> = (0..owned.len()).filter(|index| alive[*index] == 0).collect();
        let mut next = 0;
        while let Some(index) = orphan_queue.get(next).copied() {
            next += 1;
            for &dependent in dependents.get(&*owned[index].uid).into_iter().flatten() {
                alive[dependent] -= 1;
                if alive[dependent] == 0 {
                    orphan_queue.push(dependent);
                }
            }
        }
        let mut keys: Vec<Box<str>> = orphan_queue.into_iter().map(|index| owned[index].key.clone()).collect();
        keys.sort();
        keys
    }
}
