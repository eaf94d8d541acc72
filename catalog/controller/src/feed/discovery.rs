//! Reads the discovery documents of a cluster. Invalid names are dropped, because the names are used in URLs, keys and
//! messages.

use std::collections::{BTreeMap, BTreeSet};

use etcd_sync_catalog_core::decode::built_in;
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use futures_util::{StreamExt, stream};
use serde::Deserialize;

use super::plan::Selection;
use super::target::ServedResource;
use crate::remote::{Error, Remote, is_name};

/// Maximum number of resources, and of group versions, that a cluster may serve.
pub const SERVED_MAX: usize = 5_000;
/// Maximum number of versions, short names or categories of one resource.
const LIST_MAX: usize = 16;
const CONCURRENT_REQUESTS: usize = 4;

/// The resources of the groups that a selection needs.
#[derive(Default)]
pub struct Discovery {
    pub served: BTreeMap<GroupResource, ServedResource>,
    /// The groups whose resources are unknown, with the reason.
    pub failed: BTreeMap<String, Error>,
    /// The groups and versions whose documents could not be read.
    failed_versions: BTreeSet<(String, String)>,
}

#[derive(Deserialize)]
struct GroupList {
    groups: Vec<Group>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Group {
    name: String,
    versions: Vec<GroupVersion>,
    preferred_version: Option<GroupVersion>,
}

#[derive(Deserialize)]
struct GroupVersion {
    version: String,
}

#[derive(Deserialize)]
struct ResourceList {
    resources: Option<Vec<Resource>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Resource {
    name: String,
    singular_name: Option<String>,
    kind: String,
    namespaced: bool,
    verbs: Option<BTreeSet<String>>,
    short_names: Option<Vec<String>>,
    categories: Option<Vec<String>>,
}

/// Reads the resources that can be listed and watched. A group that fails does not affect the others.
pub async fn discover(remote: &Remote, selection: &Selection) -> Result<Discovery, Error> {
    let mut group_versions = vec![(String::new(), "v1".to_owned())];
    for group in remote.get::<GroupList>("/apis").await?.groups.into_iter().filter(|group| is_name(&group.name)) {
        let versions = group.preferred_version.into_iter().chain(group.versions).map(|entry| entry.version);
        group_versions.extend(valid_names(versions).into_iter().map(|version| (group.name.clone(), version)));
    }
    if group_versions.len() > SERVED_MAX {
        return Err(too_many());
    }
    group_versions.retain(|(group, _)| selection.needs_group(group));
    let documents = stream::iter(group_versions).map(|(group, version)| async move {
        let path = if group.is_empty() { format!("/api/{version}") } else { format!("/apis/{group}/{version}") };
        (remote.get::<ResourceList>(&path).await, group, version)
    });
    let mut documents = documents.buffered(CONCURRENT_REQUESTS);
    let mut discovery = Discovery::default();
    while let Some((result, group, version)) = documents.next().await {
        match result {
            Ok(list) => {
                list.resources.into_iter().flatten().for_each(|resource| discovery.add(&group, &version, resource))
            }
            Err(error) => {
                discovery.failed_versions.insert((group.clone(), version));
                discovery.failed.insert(group, error);
            }
        }
        if discovery.served.len() > SERVED_MAX {
            return Err(too_many());
        }
    }
    Ok(discovery)
}

/// Returns the discovery data without invalid optional names; `None` if a required name is invalid.
pub fn validate(mut kind: Kind) -> Option<Kind> {
    let is_kind = |text: &str| text.len() <= 63 && is_name(&text.to_ascii_lowercase());
    if !is_name(&kind.singular) {
        kind.singular = kind.kind.to_ascii_lowercase();
    }
    for list in [&mut kind.versions, &mut kind.short_names, &mut kind.categories] {
        *list = valid_names(std::mem::take(list));
    }
    let GroupResource { group, resource } = &kind.resource;
    let is_valid = (group.is_empty() || is_name(group)) && is_name(resource) && is_kind(&kind.kind);
    (is_valid && !kind.versions.is_empty()).then_some(kind)
}

/// The error for a cluster above [`SERVED_MAX`].
pub fn too_many() -> Error {
    Error::Response(format!("the cluster serves more than {SERVED_MAX} resources or group versions"))
}

impl Discovery {
    /// Assumes that stored resources are still served in the versions that failed. Their rows would otherwise be deleted.
    pub fn keep_failed_versions(&mut self, stored: Vec<Kind>) {
        for Kind { resource, mut versions, .. } in stored {
            let Some(ServedResource { kind, .. }) = self.served.get_mut(&resource) else { continue };
            let has_failed =
                |version: &String| self.failed_versions.contains(&(resource.group.clone(), version.clone()));
            if versions.iter().any(has_failed) {
                versions.retain(|version| has_failed(version) || kind.versions.contains(version));
                kind.versions = valid_names(versions.into_iter().chain(kind.versions.drain(..)));
            }
        }
    }

    /// Uses the API version already stored for each custom resource as its storage version, while CRDs cannot be read.
    /// Switching versions would delete the history of the per-version copies, and redacted fields could have other
    /// paths.
    pub fn keep_main_versions(&mut self, stored: Vec<(GroupResource, String)>) {
        for (resource, version) in stored.into_iter().filter(|(resource, _)| built_in(resource).is_none()) {
            if let Some(served) = self.served.get_mut(&resource).filter(|it| it.kind.versions.contains(&version)) {
                served.storage_version = Some(version);
            }
        }
    }

    fn add(&mut self, group: &str, version: &str, resource: Resource) {
        if !resource.verbs.is_some_and(|verbs| verbs.contains("list") && verbs.contains("watch")) {
            return;
        }
        let Some(kind) = validate(Kind {
            resource: GroupResource::new(group, &resource.name),
            kind: resource.kind,
            singular: resource.singular_name.unwrap_or_default(),
            namespaced: resource.namespaced,
            versions: vec![version.to_owned()],
            short_names: resource.short_names.unwrap_or_default(),
            categories: resource.categories.unwrap_or_default(),
            ..Kind::default()
        }) else {
            return;
        };
        let served = self.served.entry(kind.resource.clone()).or_insert(ServedResource {
            kind,
            storage_version: None,
            is_custom: false,
        });
        served.kind.versions = valid_names(served.kind.versions.drain(..).chain([version.to_owned()]));
    }
}

/// The first valid names, without repetitions.
fn valid_names(names: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    names
        .into_iter()
        .filter(|name| name.len() <= 63 && is_name(name) && seen.insert(name.clone()))
        .take(LIST_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_watchable_resources_with_valid_names_are_kept() {
        let mut discovery = Discovery::default();
        let entries = [
            ("widgets", "Widget", "watch"),
            ("widgets/status", "Widget", "watch"),
            ("../secrets", "Widget", "watch"),
            ("gadgets", "Gad\u{1b}get", "watch"),
            ("metrics", "Metric", "get"),
        ];
        for (version, (name, kind, verb)) in
            ["v2", "v1"].into_iter().flat_map(|version| entries.map(|entry| (version, entry)))
        {
            let resource = json!({"name": name, "kind": kind, "namespaced": true, "verbs": ["list", verb], "shortNames": ["w", "<b>"]});
            discovery.add("example.com", version, serde_json::from_value(resource).unwrap());
        }
        let [ServedResource { kind, .. }] = discovery.served.values().collect::<Vec<_>>()[..] else {
            panic!("one resource")
        };
        assert_eq!([&kind.singular, &kind.versions.join(" "), &kind.short_names.join(" ")], ["widget", "v2 v1", "w"]);
    }
}
