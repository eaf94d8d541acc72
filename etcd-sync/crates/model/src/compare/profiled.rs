//! Findings about resource profiles for one pair: kinds without a profile, and live copies on the standby that the
//! current profile does not allow.

use std::collections::{BTreeMap, HashMap};

use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::object::Header;
use etcd_sync_core::object::object_key::{ObjectKey, resource_of};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::Kinds;
use etcd_sync_core::scope::profile::Class;
use serde::Serialize;

use super::group::Group;

/// Groups of the API server itself that are stored like custom resources.
const BUILT_IN_GROUPS: [&str; 2] = ["apiextensions.k8s.io", "apiregistration.k8s.io"];

/// The name of a key's resource, if that is a custom resource without a profile.
pub fn without_profile(scope: &Scope, key: &[u8]) -> Option<String> {
    let (_, relative) = scope.split(key)?;
    let name =
        ObjectKey::parse(relative).filter(|name| name.group.is_some_and(|group| !BUILT_IN_GROUPS.contains(&group)))?;
    let is_known = scope.defers(relative) || scope.profiles().class(resource_of(relative)?).is_some();
    (!is_known).then(|| name.resource_name())
}

/// The name of a key's resource, if only a passive standby makes that resource wait.
pub fn acting_resource(scope: &Scope, key: &[u8]) -> Option<String> {
    let (_, relative) = scope.split(key)?;
    let waits = scope.profiles().waits_if_passive(resource_of(relative)?) && !scope.defers(relative);
    ObjectKey::parse(relative).filter(|_| waits).map(|name| name.resource_name())
}

/// The live copies of one resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Copies {
    pub objects: Group,
    /// Direct dependents of `objects` on the standby.
    pub dependents: Group,
}

/// The findings, each by resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ProfileFindings {
    /// Synchronized objects of custom resources that have no profile.
    pub without_profile: BTreeMap<String, u64>,
    /// Copies that are no longer written, because their resource is local.
    pub now_local: BTreeMap<String, Copies>,
    /// Copies that stay live although their resource should wait.
    pub stays_live: BTreeMap<String, Copies>,
}

/// Collects the findings, key by key in any order.
#[derive(Debug, Default)]
pub(crate) struct Collector {
    keys_max: usize,
    /// The link is passive and stays so. No resync is then due that would move the copies of acting resources.
    pub(crate) stays_passive: bool,
    found: ProfileFindings,
    /// Maps a copy's UID to its resource and whether that resource is local.
    copies: HashMap<String, (String, bool)>,
    /// Pairs of a standby object's key and its owner's UID, for each owner that may be in `copies`.
    dependents: Vec<(String, String)>,
}

impl Collector {
    pub(crate) fn new(keys_max: usize) -> Self {
        Collector { keys_max, ..Collector::default() }
    }

    /// Records a synchronized key.
    pub(crate) fn add_synchronized(&mut self, scope: &Scope, key: &[u8]) {
        if let Some(resource) = without_profile(scope, key) {
            *self.found.without_profile.entry(resource).or_default() += 1;
        }
    }

    /// Records a standby object. Calls `primary_uid` only if the profile forbids a live copy.
    pub(crate) fn add_standby_object(
        &mut self,
        scope: &Scope,
        kinds: &Kinds,
        key: &[u8],
        header: &Header,
        primary_uid: impl FnOnce() -> Option<String>,
    ) {
        for owner in &header.owners {
            if kinds.keys_of(scope, owner, key).iter().any(|key| self.should_not_be_live(scope, key)) {
                self.dependents.push((printable(key), owner.uid.clone()));
            }
        }
        if !self.should_not_be_live(scope, key) || primary_uid().as_ref() != Some(&header.uid) {
            return;
        }
        let Some(name) = scope.object_key(key) else { return };
        let copy = (name.resource_name(), scope.is_local_add_on(key));
        self.found.of(&copy).objects.add(self.keys_max, || printable(key));
        self.copies.insert(header.uid.clone(), copy);
    }

    pub(crate) fn report(&self) -> ProfileFindings {
        let mut found = self.found.clone();
        for (key, owner) in &self.dependents {
            if let Some(copy) = self.copies.get(owner) {
                found.of(copy).dependents.add(self.keys_max, || key.clone());
            }
        }
        found
    }

    /// Whether the key's profile forbids a live copy on the standby.
    fn should_not_be_live(&self, scope: &Scope, key: &[u8]) -> bool {
        let directory = scope.split(key).and_then(|(_, relative)| resource_of(relative));
        let has_wait_profile = || directory.is_some_and(|name| scope.profiles().class(name) == Some(Class::Wait));
        let should_wait = || {
            has_wait_profile() && !scope.is_deferred(key) || self.stays_passive && acting_resource(scope, key).is_some()
        };
        scope.is_local_add_on(key) || should_wait() && scope.in_scope(key)
    }
}

impl ProfileFindings {
    fn of(&mut self, (resource, is_local): &(String, bool)) -> &mut Copies {
        let list = if *is_local { &mut self.now_local } else { &mut self.stays_live };
        list.entry(resource.clone()).or_default()
    }
}
