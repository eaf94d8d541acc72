//! The clusters and objects that a watch covers, and the repeated check of its user's permissions.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::response::IntoResponse;
use common_apiserver::auth::{Permission, User};
use common_apiserver::path;
use common_apiserver::status::{Result, Status};
use common_http::Peer;
use etcd_sync_catalog_core::feed::Alias;
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_store::{Content, Segment};
use http::StatusCode;
use http::request::Parts;

use super::events::Events;
use super::expired;
use crate::context::{Api, Context};
use crate::database::Reader;
use crate::resources::{self, Resolved};
use crate::route::{self, Objects, Route};
use crate::warnings::Warnings;

/// The request of a running watch.
pub struct Request {
    pub api: Arc<Api>,
    /// The URL and the credentials.
    pub head: Parts,
    pub user: User,
}

/// The clusters and objects that a watch may report, as of its last authorization.
pub struct Scope {
    /// Selects and formats the watch's events. Its query covers only the clusters that the user may read.
    pub events: Events,
    /// All clusters that existed at the last authorization.
    known: BTreeSet<String>,
    /// The names and aliases of the requested clusters; all if empty.
    requested_clusters: Vec<String>,
}

/// The action that a watch takes for a change log segment.
#[derive(Debug, PartialEq, Eq)]
pub enum SegmentAction {
    /// The segment does not concern the watch.
    Ignore,
    /// Send the segment's matching changes as events.
    Report,
    /// The segment's changes are needed, but were not read.
    Read,
    /// The segment's cluster is new or deleted, so the scope must be checked first.
    Check,
    /// The client must list again, for this reason.
    Expire(&'static str),
}

impl Scope {
    /// Resolves and authorizes a watch request in the same way as a list request.
    pub async fn resolve(
        context: &Context<'_>,
        reader: &Reader,
        cluster: Option<&str>,
        path: &Objects<'_>,
    ) -> Result<Scope> {
        let Resolved { options, target, feeds, .. } =
            resources::resolve(context, reader, cluster, path, "watch").await?;
        let named = match cluster {
            Some(cluster) => vec![cluster.to_owned()],
            None => context.options()?.query.clusters,
        };
        let known_clusters = feeds.into_iter().map(|feed| feed.cluster).collect();
        Ok(Scope {
            events: Events { target, format: context.format()?, options },
            known: known_clusters,
            requested_clusters: named,
        })
    }

    /// Authorizes the request again. Expires the watch if an existing cluster entered or left its scope, because the
    /// client's cache is then wrong. A newly added cluster does not expire it, because its objects appear later in the
    /// log.
    pub async fn reauthorize(&mut self, request: &Request) -> Result<()> {
        const CHANGED: &str = "the clusters or the resources that this watch covers have changed";
        let next = request.check().await.map_err(|status| match status.clone().into_response().status() {
            StatusCode::BAD_REQUEST | StatusCode::NOT_FOUND => expired(CHANGED),
            _ => status,
        })?;
        if self.known.iter().any(|cluster| self.coverage(cluster) != next.coverage(cluster)) {
            return Err(expired(CHANGED));
        }
        *self = next;
        Ok(())
    }

    /// The watched resource.
    pub fn resource(&self) -> &GroupResource {
        &self.events.options.query.resources[0]
    }

    /// The only cluster that the watch can ever cover.
    pub fn only_cluster(&self) -> Option<&str> {
        match (self.requested_clusters.as_slice(), self.events.options.query.clusters.as_slice()) {
            ([_], [only]) => Some(only.as_str()),
            _ => None,
        }
    }

    /// Whether the watch can need the changes of a resource in a cluster.
    pub fn wants(&self, cluster: &str, resource: &GroupResource) -> bool {
        resource == self.resource() && (self.covers(cluster) || !self.known.contains(cluster))
    }

    /// Chooses the action for a log segment. `is_checked` is true if the scope was renewed after the segment was read.
    pub fn action_for(&self, segment: &Segment, is_checked: bool) -> SegmentAction {
        const DELETED: &str = "a cluster was deleted";
        let cluster = &segment.cluster;
        let mut names = self.requested_clusters.iter().chain(&self.events.options.query.clusters);
        let has_alias = self
            .requested_clusters
            .iter()
            .any(|name| [Alias::Primary, Alias::Standby].iter().any(|it| it.name() == name));
        let is_named = self.requested_clusters.is_empty() || self.requested_clusters.contains(cluster);
        match segment.content {
            Content::Alias if has_alias => SegmentAction::Expire("the clusters have changed their roles"),
            Content::Forgotten
                if self.requested_clusters.is_empty() || names.any(|name| segment.belongs_to_deleted_cluster(name)) =>
            {
                SegmentAction::Expire(DELETED)
            }
            Content::Alias | Content::Forgotten => SegmentAction::Ignore,
            _ if segment.resource.as_ref().is_some_and(|resource| resource != self.resource()) => SegmentAction::Ignore,
            _ if !self.known.contains(cluster) => {
                if !is_checked && (is_named || has_alias) {
                    SegmentAction::Check
                } else if is_checked && is_named {
                    SegmentAction::Expire(DELETED)
                } else {
                    SegmentAction::Ignore
                }
            }
            _ if !self.covers(cluster) => SegmentAction::Ignore,
            Content::Changes(_) => SegmentAction::Report,
            Content::Skipped => SegmentAction::Read,
            Content::Gap => SegmentAction::Expire("the changes after this resourceVersion are no longer known"),
        }
    }

    /// Returns `None` if `cluster` is not watched. Otherwise returns whether its rows are per-version copies, and
    /// whether rows in any API version are accepted.
    fn coverage(&self, cluster: &String) -> Option<(bool, bool)> {
        let views = || self.events.options.query.views.iter();
        let is_copied = views().any(|view| view.clusters_with_copies.contains(cluster));
        self.covers(cluster)
            .then(|| (is_copied, views().any(|view| view.clusters_with_identical_versions.contains(cluster))))
    }

    fn covers(&self, cluster: &str) -> bool {
        self.events.options.query.clusters.iter().any(|own| own == cluster)
    }
}

impl Request {
    async fn check(&self) -> Result<Scope> {
        let Request { api, head, .. } = self;
        let _permit = api.watchers.checks.acquire().await;
        let user = match head.extensions.get::<Peer>() {
            Some(peer) if !self.user.proxied => api.authenticator.authenticate(peer, &head.headers).await?,
            _ => self.user.clone(),
        };
        let path = path::decode(head.uri.path())?;
        let segments = path::segments(&path);
        // The front proxy authorizes the URL path only when a request starts, so check the path again here. This is not
        // needed for a proxied request that the proxy's timeout ends anyway.
        if !user.proxied || route::is_long_running(head.uri.path()) {
            api.authorizer.require(&user, &Permission::for_request(&head.method, &segments, None)).await?;
        }
        let Route::Objects(cluster, objects) = Route::parse(&segments) else { return Err(Status::unknown_path()) };
        let discarded = Warnings::default();
        let context = Context::new(api, user, head, &discarded);
        Scope::resolve(&context, &api.database.watch_reader(), cluster, &objects).await
    }
}
