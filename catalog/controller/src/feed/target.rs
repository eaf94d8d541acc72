//! The versions in which a feed reads a resource.

use std::collections::BTreeSet;

use etcd_sync_catalog_core::decode::{api_key, built_in};
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use etcd_sync_catalog_core::version::{convertible_versions, copy_key};

/// The number of preferred versions that are read if none is named, as in Clusterpedia.
const UNNAMED_VERSIONS: usize = 3;

/// A resource that a cluster can list and watch.
#[derive(Clone, Debug, PartialEq)]
pub struct ServedResource {
    /// The discovery data, with all served versions.
    pub kind: Kind,
    /// The storage version of a custom resource, if it is served.
    pub storage_version: Option<String>,
    pub is_custom: bool,
}

/// One version of a resource to read.
#[derive(Clone, Debug, PartialEq)]
pub struct Target {
    /// The discovery data, with the versions that are read or converted.
    pub kind: Kind,
    pub version: String,
    /// Whether this is an additional API version, whose objects are stored as copies beside those of the main version.
    pub is_copy: bool,
    /// Whether the printer columns must come from the cluster's tables, because its CRDs cannot be read.
    pub lacks_columns: bool,
    /// The groups and kinds whose events are kept, if this is the resource `events` and it was not selected as a whole.
    pub involved_object_kinds: Option<BTreeSet<(String, String)>>,
}

impl ServedResource {
    /// The versions that an entry of `syncResources` selects. The storage version, or else the preferred one, comes first.
    pub fn selected_versions(&self, named: &[String]) -> Vec<&str> {
        let all = self.kind.versions.iter().map(String::as_str);
        let by_preference = self.storage_version.as_deref().into_iter().chain(all.clone());
        if named.is_empty() {
            let extra_version_count = if built_in(&self.kind.resource).is_some() { 0 } else { UNNAMED_VERSIONS };
            return by_preference.take(1).chain(all.take(extra_version_count)).collect();
        }
        let found = Vec::from_iter(by_preference.filter(|own| named.iter().any(|one| one == "*" || one == own)));
        // As in Clusterpedia, a built-in resource is read even if none of the named versions is served.
        if found.is_empty() && !self.is_custom { all.take(1).collect() } else { found }
    }

    /// Returns the targets to list and watch in order to serve `versions`. The first target is the main version.
    pub fn targets(&self, versions: &[&str]) -> Vec<Target> {
        let Some(&main) = versions.first() else { return Vec::new() };
        let convertible = convertible_versions(&self.kind.resource);
        let is_converted = |version: &str| {
            self.kind.same_in_all_versions
                || version == main
                || [main, version].iter().all(|it| convertible.contains(it))
        };
        let mut kind = self.kind.clone();
        kind.versions.retain(|version| is_converted(version) || versions.contains(&version.as_str()));
        let copies = kind.versions.iter().map(String::as_str).filter(|version| !is_converted(version));
        let target = |version: &str| Target {
            kind: kind.clone(),
            version: version.to_owned(),
            is_copy: version != main,
            lacks_columns: false,
            involved_object_kinds: None,
        };
        [main].into_iter().chain(copies).map(target).collect()
    }
}

impl Target {
    /// The URL path of the objects in all namespaces.
    pub fn path(&self) -> String {
        let GroupResource { group, resource } = &self.kind.resource;
        if group.is_empty() {
            format!("/api/{}/{resource}", self.version)
        } else {
            format!("/apis/{group}/{}/{resource}", self.version)
        }
    }

    /// The API version, unless this target is the main version.
    pub fn additional_version(&self) -> Option<&str> {
        self.is_copy.then_some(&self.version)
    }
}

/// The first key of a resource's main rows or of its copies in a version, and the key after the last one.
pub fn key_range(resource: &GroupResource, copy: Option<&str>) -> (String, String) {
    let main = api_key(resource, "", "");
    let name = main.trim_end_matches('/');
    let name = copy.map_or_else(|| name.to_owned(), |version| copy_key(version, name));
    (format!("{name}/"), format!("{name}0"))
}
