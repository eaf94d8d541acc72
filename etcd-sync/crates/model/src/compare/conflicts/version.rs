//! Versions in which the primary stores objects, and whether the standby can read them.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Kind;
use super::bounded::BoundedMap;
use super::crd::Crd;
use super::report::ConflictCollector;
use etcd_sync_core::object::object_key::ObjectKey;

/// The group-versions from API discovery, such as `v1` and `apps/v1`.
pub type ServedVersions = BTreeSet<String>;

/// The CRD storage version. Every API server reads it, although none has served it since 1.22. Source:
/// kubernetes/pkg/controlplane/apiserver/apiextensions.go.
pub const CRD_STORAGE_VERSION: &str = "apiextensions.k8s.io/v1beta1";

/// Built-in API groups whose etcd keys include the group, like those of custom resources.
const BUILT_IN: [&str; 2] = ["apiextensions.k8s.io", "apiregistration.k8s.io"];

#[derive(Debug)]
pub(super) struct Versions {
    stored: BoundedMap<(Resource, String), Stored>,
    standby: BoundedMap<(Resource, String), ()>,
    /// The versions that each CRD lists.
    defined: BoundedMap<Resource, Vec<String>>,
}

/// A resource, and its group where the key has one.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
struct Resource {
    group: Option<String>,
    plural: String,
}

#[derive(Debug)]
struct Stored {
    count: u64,
    first: Bytes,
}

impl Versions {
    pub fn new(max: usize) -> Self {
        Versions { stored: BoundedMap::new(max), standby: BoundedMap::new(max), defined: BoundedMap::new(max) }
    }

    /// Records a synchronized object.
    pub fn add_synchronized(&mut self, key: &Bytes, name: &ObjectKey<'_>, api_version: &str) {
        let id = (Resource::of(name), api_version.to_owned());
        if let Some(stored) = self.stored.entry(id, || Stored { count: 0, first: key.clone() }) {
            stored.count += 1;
        }
    }

    /// Records a local object, which must be readable with the primary's CRD.
    pub fn add_local(&mut self, key: &Bytes, name: &ObjectKey<'_>, api_version: &str) {
        if Resource::of(name).is_custom() {
            self.add_synchronized(key, name, api_version);
        }
    }

    /// Records the storage version of a built-in object on the standby.
    pub fn add_standby_version(&mut self, name: &ObjectKey<'_>, api_version: &str) {
        let resource = Resource::of(name);
        if !resource.is_custom() {
            self.standby.entry((resource, api_version.to_owned()), || ());
        }
    }

    /// Records a synchronized CRD.
    pub fn add_crd_versions(&mut self, crd: &Crd) {
        let resource = Resource { group: Some(crd.spec.group.clone()), plural: crd.spec.names.plural.clone() };
        self.defined
            .entry(resource, || crd.spec.versions.iter().flatten().map(|version| version.name.clone()).collect());
    }

    pub fn finish(&self, served: Option<&ServedVersions>, found: &mut ConflictCollector, gaps: &mut Vec<String>) {
        let mut unknown = Vec::new();
        for ((resource, version), Stored { count, first }) in self.stored.iter() {
            let subject = format!("{} in {version}, count {count}", resource.plural);
            if resource.is_custom() {
                let short = version.rsplit('/').next().unwrap_or_default();
                if self.defined.get(resource).is_some_and(|versions| !versions.iter().any(|name| name == short)) {
                    found.add(Kind::CustomVersion, first, &[], subject);
                }
            } else if version == CRD_STORAGE_VERSION || self.standby.get(&(resource.clone(), version.clone())).is_some()
            {
                // An API server can read any version that it stores, even if it does not serve it.
            } else if let Some(served) = served {
                if !served.contains(version) {
                    let problem =
                        "the standby's API server does not serve that version, and may not be able to read it";
                    found.add(Kind::StorageVersion, first, &[], format!("{subject}: {problem}"));
                }
            } else {
                let same_resource = self.standby.iter().filter(|((other, _), _)| other == resource);
                match same_resource.map(|((_, version), _)| version).min() {
                    Some(other) => {
                        let problem = format!(
                            "the standby stores its own in {other}, and may not be able to read other versions"
                        );
                        found.add(Kind::StorageVersion, first, &[], format!("{subject}: {problem}"));
                    }
                    None => unknown.push(format!("{} {version}", resource.plural)),
                }
            }
        }
        if !unknown.is_empty() {
            gaps.push(format!(
                "It is not known whether the standby can read these versions (it stores none of them, and its API \
                 server was not queried): {}.",
                unknown.join(", ")
            ));
        }
        if !(self.stored.is_complete() && self.standby.is_complete() && self.defined.is_complete()) {
            gaps.push(format!("Only the first {} storage versions were checked.", self.stored.max()));
        }
    }
}

impl Resource {
    fn of(name: &ObjectKey<'_>) -> Self {
        Resource { group: name.group.map(str::to_owned), plural: name.resource.to_owned() }
    }

    fn is_custom(&self) -> bool {
        self.group.as_ref().is_some_and(|group| !BUILT_IN.contains(&group.as_str()))
    }
}
