//! Assigns the platform's objects to clusters.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;

use super::object::{PlatformObject, declared_in};
use super::{GLOBAL, is_named_after};
use crate::etcd::kv::{Event, KeyValue, Revision};
use crate::object::Header;
use crate::object::encryption::Keyring;
use crate::scope::Scope;

/// The endings of the Secrets that Cluster API finds by their cluster's name.
const CLUSTER_SECRETS: [&str; 5] = ["-ca", "-etcd", "-kubeconfig", "-proxy", "-sa"];

/// The cluster that an object belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    Workload,
    Global,
    /// Both `global` and a workload cluster use the object, like a provider's credentials. Each site needs its own.
    Shared,
    Unknown,
}

/// The primary's objects that can belong to a cluster, each with its [`Membership`].
///
/// An object belongs to the cluster that it names. Any other object belongs to the cluster that it is named after, and to
/// the clusters of its owners and of the objects that refer to it. The owners of a workload cluster's object belong to
/// that cluster too, because the garbage collector would delete the copy without them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlatformObjects {
    objects: BTreeMap<Bytes, PlatformObject>,
    memberships: HashMap<Bytes, Membership>,
    /// The keys that the standby's own cluster `global` uses.
    reserved: HashSet<Bytes>,
    /// See [`PlatformObjects::for_copies`].
    presumes_workload: bool,
}

impl PlatformObjects {
    pub fn new(objects: impl IntoIterator<Item = PlatformObject>) -> Self {
        let objects = objects.into_iter().map(|object| (object.key.clone(), object)).collect();
        PlatformObjects { memberships: assign(&objects), objects, ..PlatformObjects::default() }
    }

    /// For values that a synchronizer is known to have copied. They belong to a workload cluster unless their labels
    /// name `global`.
    pub fn for_copies() -> Self {
        PlatformObjects { presumes_workload: true, ..PlatformObjects::default() }
    }

    /// Treats a key as shared if the standby's cluster `global` uses it, even if the primary's does not.
    pub fn beside(self, standby: &PlatformObjects) -> Self {
        let own =
            standby.iter().filter(|(_, membership)| matches!(membership, Membership::Global | Membership::Shared));
        PlatformObjects { reserved: own.map(|(object, _)| object.key.clone()).collect(), ..self }
    }

    /// The objects in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&PlatformObject, Membership)> {
        self.objects.values().map(|object| (object, self.membership_of_key(&object.key)))
    }

    /// The membership of the primary's object under a key.
    pub fn membership_of_key(&self, key: &[u8]) -> Membership {
        self.unless_reserved(key, self.memberships.get(key).copied().unwrap_or(Membership::Unknown))
    }

    /// Whether the primary's object under a key is known to belong to a workload cluster.
    pub fn is_workload(&self, key: &[u8]) -> bool {
        self.membership_of_key(key) == Membership::Workload
    }

    /// The membership of a value. Only the labels count for an object other than the one that the primary has.
    pub fn membership(&self, key: &[u8], header: &Header) -> Membership {
        let known = self.objects.get(key).and_then(|object| object.header.as_ref());
        match declared_in(header) {
            Some(Membership::Global) => Membership::Global,
            _ if known.is_some_and(|known| known.uid == header.uid) => self.membership_of_key(key),
            None if !self.presumes_workload => Membership::Unknown,
            _ => self.unless_reserved(key, Membership::Workload),
        }
    }

    fn unless_reserved(&self, key: &[u8], membership: Membership) -> Membership {
        if membership == Membership::Workload && self.reserved.contains(key) { Membership::Shared } else { membership }
    }

    /// Records a change, unless a newer value is known. Returns the other keys that have joined or left a workload cluster.
    pub fn apply(&mut self, scope: &Scope, keyring: &Keyring, event: &Event) -> Vec<Bytes> {
        match event {
            Event::Put(stored) => self.apply_value(scope, keyring, stored),
            Event::Delete { key, .. } => self.delete(key, event.revision()),
        }
    }

    /// Like [`PlatformObjects::apply`], for a value that was read.
    pub fn apply_value(&mut self, scope: &Scope, keyring: &Keyring, stored: &KeyValue) -> Vec<Bytes> {
        let is_known = |known: &PlatformObject| known.revision >= stored.mod_revision;
        if !scope.affects_membership(&stored.key) || self.objects.get(&stored.key).is_some_and(is_known) {
            return Vec::new();
        }
        PlatformObject::read(scope, keyring, stored).map_or_else(Vec::new, |object| self.put(object))
    }

    fn put(&mut self, object: PlatformObject) -> Vec<Bytes> {
        let key = object.key.clone();
        if let Some(known) = self.objects.get_mut(&key) {
            known.revision = object.revision;
            // Most changes concern only the status.
            if *known == object {
                return Vec::new();
            }
        }
        self.objects.insert(key.clone(), object);
        self.reassign(&key)
    }

    fn delete(&mut self, key: &[u8], revision: Revision) -> Vec<Bytes> {
        if self.objects.get(key).is_none_or(|known| known.revision > revision) {
            return Vec::new();
        }
        self.objects.remove(key);
        self.reassign(key)
    }

    fn reassign(&mut self, changed: &[u8]) -> Vec<Bytes> {
        let before = std::mem::replace(&mut self.memberships, assign(&self.objects));
        let is_workload = |found: Option<&Membership>| found == Some(&Membership::Workload);
        let has_moved = |key: &&Bytes| is_workload(before.get(*key)) != is_workload(self.memberships.get(*key));
        self.objects.keys().filter(|key| *key != changed).filter(has_moved).cloned().collect()
    }
}

fn assign(objects: &BTreeMap<Bytes, PlatformObject>) -> HashMap<Bytes, Membership> {
    let objects: Vec<&PlatformObject> = objects.values().collect();
    let clusters = objects.iter().filter(|object| object.is_cluster).map(|cluster| cluster.name.as_str());
    let clusters: HashSet<&str> = clusters.chain([GLOBAL]).collect();
    let own: Vec<Option<Membership>> =
        objects.iter().map(|object| object.declared.or_else(|| by_name(object, &clusters))).collect();
    let Relations { used, owners } = Relations::of(&objects);
    let starts = |membership| (0..objects.len()).filter(|&index| own[index] == Some(membership)).collect::<Vec<_>>();
    let is_open = |index: usize| objects[index].declared.is_none();

    let of_global = spread(objects.len(), starts(Membership::Global), |index| used[index].clone(), is_open);
    let may_join = |index: usize| is_open(index) && own[index] != Some(Membership::Global);
    // A shared object is not copied, so it draws nothing into a workload cluster.
    let next = |index: usize| if of_global[index] { Vec::new() } else { [&used[index][..], &owners[index]].concat() };
    let of_workload = spread(objects.len(), starts(Membership::Workload), next, may_join);

    let membership = |index: usize| {
        let object = objects[index];
        // The platform names its own Secrets after `global`, such as the credentials of its registry.
        let is_reserved = !object.is_custom && is_open(index) && is_named_after(&object.name, GLOBAL);
        match (of_global[index], of_workload[index]) {
            (true, true) => Membership::Shared,
            (false, true) if is_reserved && own[index].is_none() => Membership::Shared,
            (false, true) => Membership::Workload,
            (true, false) => Membership::Global,
            (false, false) => Membership::Unknown,
        }
    };
    (0..objects.len()).map(|index| (objects[index].key.clone(), membership(index))).collect()
}

/// The membership by the platform's naming convention. Of several matching clusters, the longest name counts.
fn by_name(object: &PlatformObject, clusters: &HashSet<&str>) -> Option<Membership> {
    let name = object.name.as_str();
    let mut beginnings = name.rmatch_indices('-').map(|(at, _)| &name[..at]);
    let cluster = if object.is_secret {
        CLUSTER_SECRETS
            .into_iter()
            .filter_map(|ending| name.strip_suffix(ending))
            .find(|rest| clusters.contains(rest))?
    } else if object.is_custom {
        clusters.get(name).copied().or_else(|| beginnings.find(|beginning| clusters.contains(beginning)))?
    } else {
        return None;
    };
    Some(if cluster == GLOBAL { Membership::Global } else { Membership::Workload })
}

/// The links between objects, by their positions in one list.
struct Relations {
    /// The dependents of each object, and the objects that it refers to.
    used: Vec<Vec<usize>>,
    owners: Vec<Vec<usize>>,
}

impl Relations {
    fn of(objects: &[&PlatformObject]) -> Relations {
        let mut by_uid = HashMap::new();
        let mut by_name: HashMap<&str, Vec<usize>> = HashMap::new();
        for (index, object) in objects.iter().enumerate() {
            by_uid.extend(object.header.as_ref().map(|header| (header.uid.as_str(), index)));
            by_name.entry(&object.name).or_default().push(index);
        }
        let mut used = vec![Vec::new(); objects.len()];
        let mut owners = used.clone();
        for (index, object) in objects.iter().enumerate() {
            let references = object.header.iter().flat_map(|header| &header.owners);
            for &owner in references.filter_map(|owner| by_uid.get(owner.uid.as_str())) {
                owners[index].push(owner);
                used[owner].push(index);
            }
            for reference in &object.references {
                let named = by_name.get(reference.name.as_str()).into_iter().flatten();
                used[index].extend(named.filter(|&&other| objects[other].is_target_of(reference)));
            }
        }
        Relations { used, owners }
    }
}

/// Marks `starts` among `count` objects, and then each object that `may_join` and is `next` to a marked one.
fn spread(
    count: usize,
    mut starts: Vec<usize>,
    next: impl Fn(usize) -> Vec<usize>,
    may_join: impl Fn(usize) -> bool,
) -> Vec<bool> {
    let mut is_marked = vec![false; count];
    starts.iter().for_each(|&index| is_marked[index] = true);
    while let Some(index) = starts.pop() {
        for other in next(index) {
            if may_join(other) && !std::mem::replace(&mut is_marked[other], true) {
                starts.push(other);
            }
        }
    }
    is_marked
}
