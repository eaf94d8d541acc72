//! The clusters that a request names, and the list of clusters for the web page.

use axum::response::Response;
use common_apiserver::status::{Result, Status, document, quoted};
use etcd_sync_catalog_core::feed::{self, Feed};
use etcd_sync_catalog_core::query::ListOptions;
use etcd_sync_catalog_store::Store;
use serde_json::{Value, json};

use crate::context::Context;
use crate::failure::invalid_query;
use crate::route::cluster_permission;

/// Adds the not-ready warning if the URL names one cluster. The warning explains why a resource may be unknown: the
/// catalog may not have read it yet.
pub fn warn_if_named_cluster_not_ready(context: &Context<'_>, cluster: Option<&str>, visible: &[&Feed]) {
    if let (Some(_), [feed]) = (cluster, visible) {
        context.warnings.add_if_not_ready(feed, context.now_ms);
    }
}

/// `GET /clusters`: the state of each cluster whose path the user may read.
pub async fn list(context: &Context<'_>) -> Result<Response> {
    let mut clusters = Vec::new();
    for feed in context.api.database.reader()?.run(Store::reported_feeds).await? {
        if context.is_allowed_using_rules(&cluster_permission(&feed.cluster)).await? {
            clusters.push(describe(&feed, context.now_ms));
        }
    }
    Ok(document(&json!({"user": context.user.name, "now": context.now_ms, "clusters": clusters})))
}

/// The cluster in the path, or else all clusters.
pub fn in_path<'a>(feeds: &'a [Feed], cluster: Option<&str>) -> Result<Vec<&'a Feed>> {
    let Some(name) = cluster else { return Ok(feeds.iter().collect()) };
    let unknown = || Status::bad_request("the server could not find the requested cluster");
    Ok(vec![feed::find(feeds, name).ok_or_else(unknown)?])
}

/// The cluster in the path, or else those of the parameter `clusters`, or else all clusters.
pub fn selected<'a>(
    context: &Context<'_>,
    feeds: &'a [Feed],
    cluster: Option<&str>,
    options: &ListOptions,
) -> Result<Vec<&'a Feed>> {
    let names = &options.query.clusters;
    if cluster.is_some() || names.is_empty() {
        options.check_owner(usize::from(cluster.is_some())).map_err(invalid_query)?;
        return in_path(feeds, cluster);
    }
    let mut found = Vec::new();
    let mut unknown = Vec::new();
    for name in names {
        match feed::find(feeds, name) {
            Some(feed) => found.push(feed),
            None => unknown.push(quoted(name)),
        }
    }
    found.sort_by_key(|feed| &feed.cluster);
    found.dedup_by_key(|feed| &feed.cluster);
    options.check_owner(found.len() + unknown.len()).map_err(invalid_query)?;
    if !unknown.is_empty() {
        let names = common_text::first(&unknown, unknown.len() as u64, 3);
        context.warnings.add(format!("the catalog has no cluster named {names}"));
    }
    Ok(found)
}

fn describe(feed: &Feed, now_ms: i64) -> Value {
    let reason = feed.not_ready(now_ms);
    json!({
        "name": feed.cluster,
        "alias": feed.alias,
        "source": feed.source,
        "ready": reason.is_none(),
        "reason": reason,
        "lastContactMs": feed.last_contact_ms,
        "ageMs": (feed.last_contact_ms > 0).then(|| (now_ms - feed.last_contact_ms).max(0)),
        "timeline": feed.position.timeline,
        "revision": feed.position.revision,
        "fill": feed.fill,
    })
}
