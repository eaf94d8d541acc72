//! Findings about resource profiles for one pair: kinds without a profile, and copies on the standby of
//! resources that are now local.

use std::collections::{BTreeMap, HashMap};

use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::object::Header;
use etcd_sync_core::object::object_key::{ObjectKey, resource_of};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::Kinds;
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
}

/// Collects the findings, key by key in any order.
#[derive(Debug, Default)]
pub(crate) struct Collector {
    keys_max: usize,
    found: ProfileFindings,
    /// Maps a copy's UID to its resource.
    copies: HashMap<String, String>,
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

    /// Records a standby object. Calls `primary_uid` only if its resource is local.
    pub(crate) fn add_standby_object(
        &mut self,
        scope: &Scope,
        kinds: &Kinds,
        key: &[u8],
        header: &Header,
        primary_uid: impl FnOnce() -> Option<String>,
    ) {
        for owner in &header.owners {
            if kinds.keys_of(scope, owner, key).iter().any(|key| scope.is_local_add_on(key)) {
                self.dependents.push((printable(key), owner.uid.clone()));
            }
        }
        if !scope.is_local_add_on(key) || primary_uid().as_ref() != Some(&header.uid) {
            return;
        }
        let Some(name) = scope.object_key(key) else { return };
        let resource = name.resource_name();
        self.found.now_local.entry(resource.clone()).or_default().objects.add(self.keys_max, printable(key));
        self.copies.insert(header.uid.clone(), resource);
    }

    pub(crate) fn report(&self) -> ProfileFindings {
        let mut found = self.found.clone();
        for (key, owner) in &self.dependents {
            if let Some(resource) = self.copies.get(owner) {
                found.now_local.entry(resource.clone()).or_default().dependents.add(self.keys_max, key.clone());
            }
        }
        found
    }
}
