//! Decides which of the requested clusters and kinds a user may read.
//!
//! The local cluster's RBAC applies to both the primary and the standby, because namespaces and role bindings are
//! replicated. A namespaced permission applies only to rows from that same namespace, not from an unrelated one with
//! the same name. A PediaCluster has unrelated namespaces, so one permission covers all of its rows.

mod check;
mod namespaces;

use std::collections::BTreeSet;

use common_apiserver::status::{Result, Status};
use common_text::count;
use etcd_sync_catalog_core::feed::{Feed, Source};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Query, Waiting};

use self::check::Check;
use crate::args::AuthorizationMode;
use crate::context::Context;
use crate::database::Reader;
use crate::route::cluster_permission;

/// A request for at most this many resource types uses one SubjectAccessReview per type.
const INDIVIDUAL_REVIEWS_MAX: usize = 4;

/// The objects that a request asks for.
#[derive(Clone, Copy, Debug)]
pub struct AccessRequest<'a> {
    /// `get` or `list`.
    pub verb: &'static str,
    pub resources: &'a [GroupResource],
    /// The subresource, or empty.
    pub subresource: &'a str,
    /// The namespaces; all if empty.
    pub namespaces: &'a [String],
    /// The object name that the request is restricted to; empty if unrestricted.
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
    pub resources: Vec<GroupResource>,
}

/// The clusters whose discovery data the user may see: the pair, and the permitted PediaClusters.
pub async fn visible_feeds<'a>(context: &Context<'_>, feeds: &[&'a Feed]) -> Result<Vec<&'a Feed>> {
    let mut visible = Vec::new();
    for &feed in feeds {
        if feed.source != Source::Kubernetes
            || context.is_allowed_using_rules(&cluster_permission(&feed.cluster)).await?
        {
            visible.push(feed);
        }
    }
    Ok(visible)
}

/// Restricts a request to what the user may read, and refuses it if the user may read none of it. Adds warnings about
/// omitted data and about permitted clusters that are not ready. `feeds` are all clusters, and `selected` are the
/// requested clusters.
pub async fn authorize_request(
    context: &Context<'_>,
    reader: &Reader,
    feeds: &[Feed],
    selected: &[&Feed],
    wanted: AccessRequest<'_>,
) -> Result<Granted> {
    if wanted.resources.is_empty() {
        let visible = visible_feeds(context, selected).await?;
        // Refuse the request if all selected clusters are forbidden, because an empty result would reveal that they
        // lack the requested kinds.
        if let ([], [first, ..]) = (visible.as_slice(), selected) {
            return Err(cluster_permission(&first.cluster).refusal(&context.user, ""));
        }
        visible.into_iter().for_each(|feed| context.warnings.add_if_not_ready(feed, context.now_ms));
        return Ok(Granted::default());
    }
    let mut granted = Granted { clusters: Vec::new(), resources: wanted.resources.to_vec() };
    let present = present_resources(context, reader, selected, wanted).await?;
    let mut refusal = None;
    let mut omits_resources = false;
    // Check the primary and standby first, so that the error names the forbidden kind and not a PediaCluster.
    let (pedia_clusters, pair): (Vec<&Feed>, Vec<&Feed>) =
        selected.iter().partition(|feed| feed.source == Source::Kubernetes);
    for feed in pair.into_iter().chain(pedia_clusters) {
        match (Check { context, reader, feeds, feed, wanted }).run(present.as_ref()).await? {
            Ok(allowed) => {
                granted.resources.retain(|resource| allowed.resources.contains(resource));
                omits_resources |= allowed.refusal.is_some();
                granted.clusters.push(feed.cluster.clone());
                context.warnings.add_if_not_ready(feed, context.now_ms);
            }
            Err(status) => drop(refusal.get_or_insert(status)),
        }
    }
    if let Some(refusal) = refusal.filter(|_| granted.clusters.is_empty()) {
        return Err(refusal);
    }
    // If `present` is set, only some resource types were checked. Do not report their count, because it would reveal
    // how many forbidden types have objects.
    let resources = if present.is_some() { 0 } else { wanted.resources.len() - granted.resources.len() };
    let omissions = [(selected.len() - granted.clusters.len(), "cluster"), (resources, "resource type")];
    for (omitted, noun) in omissions.into_iter().filter(|(omitted, _)| *omitted > 0) {
        context.warnings.add(format!("the result omits {} that you may not read", count(omitted as u64, noun)));
    }
    if let Some(present) = present {
        // Drop all resources without rows. Only some of them were checked, and the choice of those would reveal whether
        // forbidden resources have rows.
        granted.resources.retain(|resource| present.contains(resource));
        if omits_resources {
            context.warnings.add("the result omits resource types that you may not read".to_owned());
        }
    }
    Ok(granted)
}

/// The resources that the user may read in at least one of the `selected` clusters.
pub async fn allowed_anywhere(
    context: &Context<'_>,
    reader: &Reader,
    feeds: &[Feed],
    selected: &[&Feed],
    wanted: AccessRequest<'_>,
) -> Result<BTreeSet<GroupResource>> {
    let mut resources = BTreeSet::new();
    for &feed in selected {
        if let Ok(allowed) = (Check { context, reader, feeds, feed, wanted }).run(None).await? {
            resources.extend(allowed.resources);
        }
    }
    Ok(resources)
}

/// Returns the resources that have rows in the requested namespaces, to avoid access reviews for empty ones. Returns
/// `None` if all resources should be checked.
///
/// Selectors are ignored, because the response time would reveal whether forbidden objects match them.
async fn present_resources(
    context: &Context<'_>,
    reader: &Reader,
    selected: &[&Feed],
    wanted: AccessRequest<'_>,
) -> Result<Option<BTreeSet<GroupResource>>> {
    let Some(namespace) = wanted.namespaces.first() else { return Ok(None) };
    if !wanted.has_many_resources() || !requires_object_permissions(context) || context.rules(namespace).await.is_some()
    {
        return Ok(None);
    }
    let query = Query {
        clusters: selected.iter().map(|feed| feed.cluster.clone()).collect(),
        namespaces: wanted.namespaces.to_vec(),
        waiting: Waiting::Include,
        removed: wanted.history,
        ..Query::default()
    };
    reader.run(|store| store.resources_of(&query)).await.map(Some)
}

/// Whether the user needs RBAC permissions for the objects themselves, in addition to the catalog's URL path.
fn requires_object_permissions(context: &Context<'_>) -> bool {
    context.api.args.authorization == AuthorizationMode::Resource && !context.user.is_master()
}

impl AccessRequest<'_> {
    fn has_many_resources(&self) -> bool {
        self.resources.len() > INDIVIDUAL_REVIEWS_MAX
    }
}

/// A value, or the refusal of one cluster. Unlike an error, a refusal does not end a request across clusters.
pub type Decision<T> = std::result::Result<T, Status>;
