//! Decides which of the requested clusters and kinds a user may read.
//!
//! The local cluster's RBAC speaks for both clusters of the pair, because its namespaces and role bindings are replicated.
//! A permission in a namespace counts only where the catalog's rows belong to that same namespace. A PediaCluster has
//! unrelated namespaces, so one permission covers all of its rows.

use std::collections::BTreeSet;

use common_apiserver::auth::Permission;
use common_apiserver::status::{Result, Status};
use common_text::count;
use etcd_sync_catalog_core::feed::{Feed, Source};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Query, Start, Waiting};
use etcd_sync_catalog_core::row::Row;
use futures_util::{StreamExt, TryStreamExt, stream};

use crate::args::AuthorizationMode;
use crate::context::Context;
use crate::database::Reader;
use crate::route::cluster_permission;

/// The most reviews that one request has in flight.
const REVIEWS_AT_ONCE: usize = 8;
/// The most versions of a Namespace that are examined. One with more counts as recreated.
const NAMESPACE_VERSIONS_MAX: u32 = 1_000;
/// Each cluster creates these Namespace objects itself. Only their contents can be replicated.
const BUILT_IN_NAMESPACES: [&str; 4] = ["default", "kube-node-lease", "kube-public", "kube-system"];

const NOT_REPLICATED: &str = "for the other cluster's objects in a namespace that is not replicated";

/// The objects that a request asks for.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// `get` or `list`.
    pub verb: &'static str,
    /// The resources.
    pub resources: &'a [GroupResource],
    /// The subresource, or empty.
    pub subresource: &'a str,
    /// The namespaces; all if empty.
    pub namespaces: &'a [String],
    /// The only name that can be returned, or empty.
    pub name: &'a str,
    /// Whether old versions or deleted objects are read.
    pub history: bool,
    /// Whether the objects' events are read too.
    pub events: bool,
}

/// The part of a request that is allowed: each of these resources in each of these clusters.
#[derive(Debug, Default)]
pub struct Granted {
    /// The clusters' names.
    pub clusters: Vec<String>,
    /// The resources.
    pub resources: Vec<GroupResource>,
}

/// The clusters whose discovery data the user may see: the pair, and the permitted PediaClusters.
pub async fn visible<'a>(context: &Context<'_>, feeds: &[&'a Feed]) -> Result<Vec<&'a Feed>> {
    let mut visible = Vec::new();
    for &feed in feeds {
        if feed.source != Source::Kubernetes || context.may(&cluster_permission(&feed.cluster)).await? {
            visible.push(feed);
        }
    }
    Ok(visible)
}

/// Narrows a request to what the user may read, and refuses it if that is nothing. Adds warnings about omissions and about
/// the remaining clusters that are not ready. `feeds` are all clusters, and `selected` those of the request.
pub async fn grant(
    context: &Context<'_>,
    reader: &Reader,
    feeds: &[Feed],
    selected: &[&Feed],
    wanted: Wanted<'_>,
) -> Result<Granted> {
    if wanted.resources.is_empty() {
        let visible = visible(context, selected).await?;
        // Success would reveal that a forbidden cluster lacks the kinds.
        if let ([], [first, ..]) = (visible.as_slice(), selected) {
            return Err(cluster_permission(&first.cluster).refusal(&context.user, ""));
        }
        visible.into_iter().for_each(|feed| context.warnings.add_for(feed, context.now_ms));
        return Ok(Granted::default());
    }
    let mut granted = Granted { clusters: Vec::new(), resources: wanted.resources.to_vec() };
    let mut refusal = None;
    // The pair comes first, because its refusal names the kind, and does not reveal a PediaCluster.
    let (others, pair): (Vec<&Feed>, Vec<&Feed>) = selected.iter().partition(|feed| feed.source == Source::Kubernetes);
    for feed in pair.into_iter().chain(others) {
        match (Check { context, reader, feeds, feed, wanted }).allowed_resources().await? {
            Ok(allowed) => {
                granted.resources.retain(|resource| allowed.contains(resource));
                granted.clusters.push(feed.cluster.clone());
                context.warnings.add_for(feed, context.now_ms);
            }
            Err(status) => drop(refusal.get_or_insert(status)),
        }
    }
    if let Some(refusal) = refusal.filter(|_| granted.clusters.is_empty()) {
        return Err(refusal);
    }
    let omissions = [
        (selected.len() - granted.clusters.len(), "cluster"),
        (wanted.resources.len() - granted.resources.len(), "resource type"),
    ];
    for (omitted, noun) in omissions.into_iter().filter(|(omitted, _)| *omitted > 0) {
        context.warnings.add(format!("the result omits {} that you may not read", count(omitted as u64, noun)));
    }
    Ok(granted)
}

/// A value, or the refusal of one cluster. Unlike an error, a refusal does not end a request across clusters.
type Decision<T> = std::result::Result<T, Status>;

/// The check of a request in one cluster.
struct Check<'a> {
    context: &'a Context<'a>,
    reader: &'a Reader,
    feeds: &'a [Feed],
    feed: &'a Feed,
    wanted: Wanted<'a>,
}

impl Check<'_> {
    async fn allowed_resources(&self) -> Result<Decision<BTreeSet<GroupResource>>> {
        let Check { context, feed, wanted, .. } = *self;
        let all = || wanted.resources.iter().cloned().collect();
        if feed.source == Source::Kubernetes {
            let permission = cluster_permission(&feed.cluster);
            let allowed = context.may(&permission).await?;
            return Ok(if allowed { Ok(all()) } else { Err(permission.refusal(&context.user, "")) });
        }
        if context.api.args.authorization == AuthorizationMode::Path || context.user.is_master() {
            return Ok(Ok(all()));
        }
        let obstacle = tokio::sync::OnceCell::new();
        if wanted.events {
            let events = Wanted { verb: "list", subresource: "", name: "", ..wanted };
            if let Err(refusal) = self.decide(&GroupResource::new("", "events"), events, &obstacle).await? {
                return Ok(Err(refusal));
            }
        }
        let decisions: Vec<_> = wanted.resources.iter().map(|one| self.decide(one, wanted, &obstacle)).collect();
        let decisions: Vec<_> = stream::iter(decisions).buffered(REVIEWS_AT_ONCE).try_collect().await?;
        let allowed = wanted.resources.iter().zip(&decisions).filter(|(_, decision)| decision.is_ok());
        let allowed: BTreeSet<_> = allowed.map(|(resource, _)| resource.clone()).collect();
        Ok(match decisions.into_iter().find_map(Decision::err) {
            Some(refusal) if allowed.is_empty() => Err(refusal),
            _ => Ok(allowed),
        })
    }

    /// Decides on one resource. `obstacle` caches [`Check::obstacle`].
    async fn decide(
        &self,
        resource: &GroupResource,
        wanted: Wanted<'_>,
        obstacle: &tokio::sync::OnceCell<Option<&'static str>>,
    ) -> Result<Decision<()>> {
        let user = &self.context.user;
        let permission = |namespace: &str| Permission::Resource {
            verb: wanted.verb,
            group: resource.group.clone(),
            resource: resource.resource.clone(),
            subresource: wanted.subresource.to_owned(),
            namespace: namespace.to_owned(),
            name: wanted.name.to_owned(),
        };
        let everywhere = permission("");
        if self.context.may(&everywhere).await? {
            return Ok(Ok(()));
        }
        if wanted.namespaces.is_empty() {
            return Ok(Err(everywhere.refusal(user, "")));
        }
        for permission in wanted.namespaces.iter().map(|namespace| permission(namespace)) {
            if !self.context.may(&permission).await? {
                return Ok(Err(permission.refusal(user, "")));
            }
        }
        Ok(match obstacle.get_or_try_init(|| self.obstacle()).await? {
            Some(reason) => Err(everywhere.refusal(user, &format!(", which is required {reason}"))),
            None => Ok(()),
        })
    }

    /// The reason why permissions in the wanted namespaces do not cover this cluster's rows.
    async fn obstacle(&self) -> Result<Option<&'static str>> {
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

    /// The reason why the local namespace of this name may not be this cluster's, as after its recreation while this
    /// cluster is down.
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
        let (cluster, resource) = (&self.feed.cluster, namespaces());
        let versions = self
            .reader
            .run(|store| store.versions(cluster, &resource, "", namespace, &Start::First, NAMESPACE_VERSIONS_MAX));
        let versions = versions.await?;
        let Some(current) = versions.rows.iter().find(|version| version.ended.is_none()) else { return Ok(false) };
        let mut rows = versions.rows.iter();
        let same = rows.all(|old| old.row.uid == current.row.uid && !old.ended.is_some_and(|ended| ended.deleted));
        Ok(same && versions.next.is_none() && !self.has_older_objects(&current.row).await?)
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
            // An unknown creation time is 0.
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
