//! Finds out whether the stored objects of a namespace belong to the local namespace of that name.

use common_apiserver::status::Result;
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Query, Start, Waiting};
use etcd_sync_catalog_core::row::Row;

use super::check::Check;

/// Maximum number of versions of a Namespace that are examined. One with more counts as recreated.
const NAMESPACE_VERSIONS_MAX: u32 = 1_000;
/// Each cluster creates these Namespace objects itself. Only their contents can be replicated.
const BUILT_IN_NAMESPACES: [&str; 4] = ["default", "kube-node-lease", "kube-public", "kube-system"];

const NOT_REPLICATED: &str = "for the other cluster's objects in a namespace that is not replicated";

impl Check<'_> {
    /// The reason why permissions in the wanted namespaces do not cover this cluster's rows.
    pub(super) async fn namespace_mismatch(&self) -> Result<Option<&'static str>> {
        for namespace in self.wanted.namespaces {
            if !self.feed.local
                && let Some(reason) = self.difference_from_local(namespace).await?
            {
                return Ok(Some(reason));
            }
            if self.wanted.history && !self.has_always_existed(namespace).await? {
                return Ok(Some("for the history of a namespace that was deleted or recreated"));
            }
        }
        Ok(None)
    }

    /// Returns the reason why this cluster's namespace may differ from the local one with the same name. For example,
    /// the local one may have been recreated while this cluster was down.
    async fn difference_from_local(&self, namespace: &str) -> Result<Option<&'static str>> {
        if self.feeds.iter().any(|feed| feed.excluded_namespaces.iter().any(|name| name == namespace)) {
            return Ok(Some(NOT_REPLICATED));
        }
        if BUILT_IN_NAMESPACES.contains(&namespace) {
            return Ok(None);
        }
        if self.feed.excluded_resources.contains(&namespaces().to_string()) {
            return Ok(Some("because the catalog does not store Namespaces"));
        }
        let local = self.feeds.iter().find(|feed| feed.local);
        let query = Query {
            resources: vec![namespaces()],
            clusters: local.into_iter().chain([self.feed]).map(|feed| feed.cluster.clone()).collect(),
            names: vec![namespace.to_owned()],
            ..Query::default()
        };
        let rows = self.reader.run(|store| store.page(&query, &Start::First, 2)).await?.rows;
        let row_of = |feed: &Feed| rows.iter().find(|stored| stored.cluster == feed.cluster).map(|stored| &stored.row);
        Ok(match (row_of(self.feed), local.map(row_of)) {
            // Rules and profiles exclude namespaces too, such as `openshift-*`.
            (Some(own), _) if own.in_scope == Some(false) => Some(NOT_REPLICATED),
            (Some(_), Some(None)) => Some("because the catalog has not read the local namespace of this name"),
            (Some(own), Some(Some(local))) if own.uid != local.uid => {
                Some("because the local namespace of this name is not the other cluster's")
            }
            _ => None,
        })
    }

    /// Whether the Namespace exists, and the retained history shows no deletion of it, no other UID and no older object.
    async fn has_always_existed(&self, namespace: &str) -> Result<bool> {
        let query = Query::object(&self.feed.cluster, namespaces(), "", namespace);
        let versions =
            self.reader.run(|store| store.versions_of(&query, &Start::First, NAMESPACE_VERSIONS_MAX)).await?;
        let Some(current) = versions.rows.iter().find(|version| version.ended.is_none()) else { return Ok(false) };
        let mut rows = versions.rows.iter();
        let has_same_uid =
            rows.all(|old| old.row.uid == current.row.uid && !old.ended.is_some_and(|ended| ended.deleted));
        Ok(has_same_uid && versions.next.is_none() && !self.has_older_objects(&current.row).await?)
    }

    /// Whether a deleted object is older than its Namespace. Such objects can stay in the history longer than the former
    /// Namespace, because replaced versions are trimmed first.
    async fn has_older_objects(&self, namespace: &Row) -> Result<bool> {
        if BUILT_IN_NAMESPACES.contains(&namespace.name.as_str()) {
            return Ok(false);
        }
        let query = Query {
            clusters: vec![self.feed.cluster.clone()],
            namespaces: vec![namespace.name.clone()],
            // Exclude objects with an unknown creation time, which is stored as 0.
            since_ms: Some(1),
            before_ms: Some(namespace.created_ms),
            waiting: Waiting::Include,
            removed: true,
            ..Query::default()
        };
        Ok(!self.reader.run(|store| store.page(&query, &Start::First, 1)).await?.rows.is_empty())
    }
}

fn namespaces() -> GroupResource {
    GroupResource::new("", "namespaces")
}
