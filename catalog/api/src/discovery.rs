//! The documents that tell clients which resources exist.

use std::collections::{BTreeMap, BTreeSet};

use axum::response::Response;
use common_apiserver::discovery::{Discovery, groups, resource_list};
use common_apiserver::status::{Result, Status};
use etcd_sync_catalog_core::feed::{Feed, Source};
use etcd_sync_catalog_core::kind::Kind;
use etcd_sync_catalog_store::Store;
use kube::core::Version;
use serde_json::{Value, json};

use crate::context::Context;
use crate::route::{GROUP, VERSION};
use crate::{access, clusters};

/// Discovery of the catalog's own group.
pub fn own(wanted: Discovery<'_>) -> Result<Response> {
    let resource = |name, kind, verbs: &[&str]| json!({"name": name, "singularName": name, "namespaced": false, "kind": kind, "verbs": verbs});
    if let Discovery::Resources(..) = wanted {
        let collections = resource("collectionresources", "CollectionResource", &["get", "list"]);
        return Ok(resource_list(GROUP, VERSION, vec![collections, resource("resources", "Resources", &[])]));
    }
    groups(BTreeMap::from([(GROUP, vec![VERSION])]), wanted)
}

/// Discovery of the resources of one cluster, or of all that the user can see.
pub async fn stored(context: &Context<'_>, cluster: Option<&str>, wanted: Discovery<'_>) -> Result<Response> {
    let reader = context.api.database.reader()?;
    let feeds = reader.run(Store::feeds).await?;
    let visible = access::visible(context, &clusters::in_path(&feeds, cluster)?).await?;
    clusters::warn_if_single(context, cluster, &visible);
    let kinds = reader.kinds().await?;
    let kinds = kinds_of(&kinds, &visible).map(|(_, kind)| kind);
    let Discovery::Resources(group, version) = wanted else { return groups(versions(kinds), wanted) };
    let served = kinds.filter(|kind| kind.resource.group == group && kind.versions.iter().any(|own| own == version));
    // Of several entries with one name, the map keeps the last.
    let by_name: BTreeMap<&String, &Kind> = served.rev().map(|kind| (&kind.resource.resource, kind)).collect();
    if by_name.is_empty() && (group, version) != ("", "v1") {
        return Err(Status::unknown_path());
    }
    Ok(resource_list(group, version, by_name.into_values().map(resource).collect()))
}

/// The discovery data of these clusters. That of the pair comes first, so that a PediaCluster cannot redefine its kinds.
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

/// The versions of each group. Those that a kind prefers come first, and otherwise the most stable and newest.
fn versions<'a>(kinds: impl Iterator<Item = &'a Kind>) -> BTreeMap<&'a str, Vec<&'a str>> {
    let mut groups: BTreeMap<&str, BTreeMap<&str, bool>> = BTreeMap::new();
    for kind in kinds {
        for (index, version) in kind.versions.iter().enumerate() {
            *groups.entry(&kind.resource.group).or_default().entry(version).or_default() |= index == 0;
        }
    }
    let sort = |preferred: BTreeMap<&'a str, bool>| {
        let mut versions: Vec<&str> = preferred.keys().copied().collect();
        versions.sort_by_cached_key(|name| std::cmp::Reverse((preferred[name], Version::parse(name).priority())));
        versions
    };
    groups.into_iter().map(|(group, preferred)| (group, sort(preferred))).collect()
}

fn resource(kind: &Kind) -> Value {
    json!({
        "name": kind.resource.resource,
        "singularName": kind.singular,
        "namespaced": kind.namespaced,
        "kind": kind.kind,
        "verbs": ["get", "list"],
        "shortNames": kind.short_names,
        "categories": kind.categories,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pair_defines_a_kind_before_any_other_cluster() {
        let feed = |name: &str, source| Feed { cluster: name.to_owned(), source, ..Feed::default() };
        let feeds = [feed("a", Source::Kubernetes), feed("c", Source::Etcd), feed("d", Source::Kubernetes)];
        let kinds = ["a", "b", "c", "d"].map(|cluster| (cluster.to_owned(), Kind::default()));
        let order = Vec::from_iter(kinds_of(&kinds, &feeds.each_ref()).map(|(cluster, _)| cluster.as_str()));
        assert_eq!(order, ["c", "a", "d"]);
    }
}
