//! The facts about other objects that a decision by content needs.

use std::collections::HashMap;

use bytes::Bytes;
use serde::Deserialize;

use crate::object::Owner;
use crate::object::object_key::ObjectKey;
use crate::object::plural::{Spelling, plural};
use crate::scope::Scope;
use crate::scope::directory::directory;
use crate::scope::filtered_owners::FilteredOwners;
use crate::scope::platform::PlatformObjects;

/// The kinds that the CRDs seen so far define, the clusters of the platform's objects, and the filtered owners.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kinds {
    by_kind: HashMap<(String, String), Resource>,
    /// Empty without `--workload-clusters`. Where it was not read, only labels assign an object to a workload cluster.
    pub platform: PlatformObjects,
    /// Where it was not read, only an owner's key can filter its dependents.
    pub filtered_owners: FilteredOwners,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Resource {
    plural: String,
    namespaced: bool,
}

#[derive(Deserialize)]
struct Crd {
    spec: CrdSpec,
}

#[derive(Deserialize)]
struct CrdSpec {
    group: String,
    scope: String,
    names: CrdNames,
}

#[derive(Deserialize)]
struct CrdNames {
    kind: String,
    plural: String,
}

impl Kinds {
    pub fn with_platform(platform: PlatformObjects) -> Self {
        Kinds { platform, ..Kinds::default() }
    }

    /// For decisions about values that a synchronizer has copied, without the primary.
    pub fn for_copies() -> Self {
        Kinds::with_platform(PlatformObjects::for_copies())
    }

    /// Records the kind that a CRD's stored JSON defines. Other values are ignored.
    pub fn learn(&mut self, plain: &[u8]) {
        let Ok(Crd { spec }) = serde_json::from_slice::<Crd>(plain) else { return };
        let resource = Resource { plural: spec.names.plural, namespaced: spec.scope == "Namespaced" };
        self.by_kind.insert((spec.group, spec.names.kind), resource);
    }

    /// Removes the kind that the CRD with this name defines, such as `widgets.example.com`.
    pub fn forget(&mut self, crd_name: &str) {
        let name = crd_name.split_once('.');
        self.by_kind.retain(|(group, _), resource| name != Some((resource.plural.as_str(), group.as_str())));
    }

    /// The possible keys of an owner, which is either in its dependent's namespace or cluster-scoped. Empty if
    /// `dependent` is not an object key.
    pub fn keys_of(&self, scope: &Scope, owner: &Owner, dependent: &[u8]) -> Vec<Bytes> {
        let Some((prefix, relative)) = scope.split(dependent) else { return Vec::new() };
        let Some(object) = ObjectKey::parse(relative) else { return Vec::new() };
        let group = owner.api_version.split_once('/').map_or("", |(group, _)| group);
        let known = self.by_kind.get(&(group.to_owned(), owner.kind.clone()));
        let directory = match known {
            Some(resource) => format!("{group}/{}", resource.plural),
            None => directory(group, &plural(&owner.kind, Spelling::ApiMachinery)),
        };
        let inside = object.namespace.filter(|_| known.is_none_or(|resource| resource.namespaced));
        let outside = known.is_none_or(|resource| !resource.namespaced);
        let inside = inside.map(|namespace| format!("{prefix}{directory}/{namespace}/{}", owner.name));
        let outside = outside.then(|| format!("{prefix}{directory}/{}", owner.name));
        inside.into_iter().chain(outside).map(Bytes::from).collect()
    }
}
