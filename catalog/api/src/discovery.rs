//! Serves the Kubernetes API discovery documents.

use std::collections::{BTreeMap, BTreeSet};

use axum::response::Response;
use common_apiserver::discovery::{Discovery, groups, resource_list};
use common_apiserver::status::{Result, Status, document};
use etcd_sync_catalog_core::decode::built_in_kinds;
use etcd_sync_catalog_core::feed::{Feed, Source};
use etcd_sync_catalog_core::kind::{GroupResource, Kind, api_version, sort_versions};
use etcd_sync_catalog_core::query::{Query, Start};
use etcd_sync_catalog_core::version::{EVENTS_GROUP, served_versions};
use etcd_sync_catalog_store::Store;
use serde_json::{Value, json};

use crate::context::Context;
use crate::database::Reader;
use crate::route::{GROUP, VERSION};
use crate::{access, clusters, list};

/// A resource in one group that serves it.
struct Served<'a> {
    kind: &'a Kind,
    group: &'a str,
    versions: Vec<&'a str>,
}

/// Discovery of the catalog's own group.
pub fn serve_catalog_group(wanted: Discovery<'_>) -> Result<Response> {
    let resource = |name, kind, verbs: &[&str]| json!({"name": name, "singularName": name, "namespaced": false, "kind": kind, "verbs": verbs});
    if let Discovery::Resources(..) = wanted {
        let collections = resource("collectionresources", "CollectionResource", &["get", "list"]);
        return Ok(resource_list(GROUP, VERSION, vec![collections, resource("resources", "Resources", &["get"])]));
    }
    groups(BTreeMap::from([(GROUP, vec![VERSION])]), wanted)
}

/// Discovery of the resources of one cluster, or of all that the user can see.
pub async fn serve_stored_resources(
    context: &Context<'_>,
    cluster: Option<&str>,
    wanted: Discovery<'_>,
) -> Result<Response> {
    let reader = context.api.database.reader()?;
    let feeds = reader.run(Store::feeds).await?;
    let visible = access::visible_feeds(context, &clusters::in_path(&feeds, cluster)?).await?;
    clusters::warn_if_named_cluster_not_ready(context, cluster, &visible);
    // kubectl asks for each group, so that request must not read the kinds of all groups.
    let kinds = match wanted {
        Discovery::Resources(group, _) => reader.run(|store| store.kinds_for(Some(group))).await?.into(),
        _ => reader.kinds().await?,
    };
    let mut services = BTreeMap::new();
    for feed in visible.iter().filter(|feed| feed.source != Source::Kubernetes) {
        services.insert(&feed.cluster, api_services(&reader, &feed.cluster, &kinds).await?);
    }
    let served =
        Vec::from_iter(kinds_of(&kinds, &visible).flat_map(|(cluster, kind)| served(kind, services.get(cluster))));
    let (group, version) = match wanted {
        Discovery::Resources(group, version) => (group, version),
        Discovery::Groups => return Ok(group_list(versions(&served))),
        _ => return groups(versions(&served), wanted),
    };
    let served = served.iter().filter(|one| one.group == group && one.versions.contains(&version)).map(|one| one.kind);
    // Iterate in reverse so that the first entry with each name wins, because the map keeps the last one inserted.
    let by_name: BTreeMap<&String, &Kind> = served.rev().map(|kind| (&kind.resource.resource, kind)).collect();
    if by_name.is_empty() && (group, version) != ("", "v1") {
        return Err(Status::unknown_path());
    }
    Ok(resource_list(group, version, by_name.into_values().map(resource).collect()))
}

/// The discovery data of these clusters. The primary and standby come first, so that a PediaCluster cannot redefine
/// their kinds.
pub fn kinds_of<'a>(
    kinds: &'a [(String, Kind)],
    feeds: &[&Feed],
) -> impl DoubleEndedIterator<Item = &'a (String, Kind)> + use<'a> {
    let provided_by = |is_pair: bool| {
        let feeds = feeds.iter().filter(|feed| (feed.source != Source::Kubernetes) == is_pair);
        let names: BTreeSet<String> = feeds.map(|feed| feed.cluster.clone()).collect();
        kinds.iter().filter(move |(cluster, _)| names.contains(cluster))
    };
    provided_by(true).chain(provided_by(false))
}

/// The names of a cluster's APIServices for these built-in kinds, such as `v1.apps`. An API server keeps one for each
/// version that it serves.
async fn api_services(reader: &Reader, cluster: &str, kinds: &[(String, Kind)]) -> Result<BTreeSet<String>> {
    let resources = vec![GroupResource::new("apiregistration.k8s.io", "apiservices")];
    let mut wanted = BTreeSet::from(["v1.".to_owned()]);
    for (_, Kind { resource, .. }) in kinds.iter().filter(|(own, _)| own == cluster) {
        wanted.extend(served_versions(resource).iter().map(|version| format!("{version}.{}", resource.group)));
    }
    let query =
        Query { resources, clusters: vec![cluster.to_owned()], names: Vec::from_iter(wanted), ..Query::default() };
    let mut names = Vec::new();
    list::Source::query(query).for_each(reader, Start::First, |stored| names.push(stored.row.name)).await?;
    Ok(BTreeSet::from_iter(names))
}

/// The groups and versions in which a cluster serves a resource. `services` are the APIServices of a cluster of the pair.
fn served<'a>(kind: &'a Kind, services: Option<&BTreeSet<String>>) -> Vec<Served<'a>> {
    let group = kind.resource.group.as_str();
    let built_in_versions = served_versions(&kind.resource);
    let mut versions = Vec::from_iter(kind.versions.iter().map(String::as_str));
    // Use the APIServices only if they include `v1.`, the one of the core group. A feed that reads the standby's copies
    // lacks such auto-registered APIServices.
    match services.filter(|services| services.contains("v1.") && !built_in_versions.is_empty()) {
        Some(services) => {
            versions = built_in_versions.into_iter().filter(|it| services.contains(&format!("{it}.{group}"))).collect()
        }
        // Every cluster with `autoscaling/v2` also serves `v1`.
        None if built_in_versions.contains(&"v1") && versions == ["v2"] => versions.push("v1"),
        None => {}
    }
    let is_events = kind.resource == GroupResource::new("", "events");
    let events_group_entry = is_events.then(|| Served { kind, group: EVENTS_GROUP, versions: vec!["v1"] });
    [Served { kind, group, versions }].into_iter().chain(events_group_entry).collect()
}

/// The versions of each group, the preferred one first.
fn versions<'a>(served: &[Served<'a>]) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut groups: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for one in served.iter().filter(|one| !one.versions.is_empty()) {
        groups.entry(one.group).or_default().extend(&one.versions);
    }
    for versions in groups.values_mut() {
        sort_versions(versions);
        versions.dedup();
    }
    // Keep an aggregated API server's preferred version first. CRD versions always use the standard order.
    for one in served.iter().rev().filter(|one| !one.kind.same_in_all_versions && one.versions.len() > 1) {
        let mut standard_order = one.versions.clone();
        sort_versions(&mut standard_order);
        if let Some(versions) = groups.get_mut(one.group).filter(|_| standard_order[0] != one.versions[0]) {
            versions.sort_by_key(|version| *version != one.versions[0]);
        }
    }
    groups
}

/// The document `/apis`. Kubernetes' own groups come first, because kubectl gives an ambiguous name to the first group.
fn group_list(mut versions: BTreeMap<&str, Vec<&str>>) -> Response {
    versions.remove("");
    let is_built_in = |name| name == EVENTS_GROUP || built_in_kinds().iter().any(|kind| kind.resource.group == name);
    let mut groups = Vec::from_iter(versions);
    groups.sort_by_cached_key(|(name, _)| !is_built_in(*name));
    let groups = groups.into_iter().map(|(name, versions)| {
        let entry = |version: &str| json!({"groupVersion": api_version(name, version), "version": version});
        let versions = Vec::from_iter(versions.into_iter().map(entry));
        json!({"name": name, "preferredVersion": versions.first(), "versions": versions})
    });
    document(&json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": Vec::from_iter(groups)}))
}

fn resource(kind: &Kind) -> Value {
    json!({
        "name": kind.resource.resource,
        "singularName": kind.singular,
        "namespaced": kind.namespaced,
        "kind": kind.kind,
        "verbs": ["get", "list", "watch"],
        "shortNames": kind.short_names,
        "categories": kind.categories,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discovery_prefers_primary_and_standby_over_other_clusters() {
        let feed = |name: &str, source| Feed { cluster: name.to_owned(), source, ..Feed::default() };
        let feeds = [feed("a", Source::Kubernetes), feed("c", Source::Etcd), feed("d", Source::Kubernetes)];
        let kinds = ["a", "b", "c", "d"].map(|cluster| (cluster.to_owned(), Kind::default()));
        let order = Vec::from_iter(kinds_of(&kinds, &feeds.each_ref()).map(|(cluster, _)| cluster.as_str()));
        assert_eq!(order, ["c", "a", "d"]);
    }
}
