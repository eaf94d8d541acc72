//! Lists and single objects of one resource.

use axum::response::Response;
use common_apiserver::status::{Result, Status};
use etcd_sync_catalog_core::decode::stored_resource;
use etcd_sync_catalog_core::feed::{self, Feed};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{ListOptions, Operator, PathStep, Query, Start};
use etcd_sync_catalog_store::Store;

use crate::access::{self, AccessRequest};
use crate::context::Context;
use crate::database::Reader;
use crate::failure::invalid_query;
use crate::format::Format;
use crate::list::{Listing, ResponseScope, Source, Target};
use crate::route::Objects;
use crate::{clusters, columns, history, versions};

/// An authorized request with its resource and clusters resolved.
pub struct Resolved {
    /// The list options, restricted to the URL path, the requested version and the authorized clusters.
    pub options: ListOptions,
    pub target: Target,
    /// All clusters.
    pub feeds: Vec<Feed>,
}

/// Serves a resource path below one cluster or across clusters.
pub async fn serve(context: &Context<'_>, cluster: Option<&str>, path: &Objects<'_>) -> Result<Response> {
    let reader = context.api.database.reader()?;
    let exact = exact_position(context);
    // Read the log position before the cluster list, so that a later watch sees all changes of a cluster added in
    // between.
    let position = match (path.name, context.options()?.position.or(exact)) {
        (Some(_), _) => None,
        (None, Some(given)) => Some(given),
        (None, None) => Some(reader.run(Store::log_position).await?),
    };
    let verb = if path.name.is_some() { "get" } else { "list" };
    let Resolved { options, target, feeds } = resolve(context, &reader, cluster, path, verb).await?;
    versions::check_convertible(context, &reader, &options).await?;
    let listing = Listing::new(reader, ResponseScope::Resource(target), context.format()?, &options, context.now_ms);
    match path.name.zip(cluster.and_then(|cluster| feed::find(&feeds, cluster))) {
        Some((name, feed)) => serve_named_object(context, listing, feed, name, options).await,
        None => {
            listing
                .at_log_position(position, exact.is_some())
                .respond(Source::query(options.query), context.warnings)
                .await
        }
    }
}

/// The position of `resourceVersionMatch=Exact`. Any other `resourceVersion` of a list accepts the current state.
fn exact_position(context: &Context<'_>) -> Option<i64> {
    context.parameter("resourceVersionMatch").filter(|kind| *kind == "Exact")?;
    // An unparsable value becomes 0, which is never a valid log position.
    context.parameter("resourceVersion").filter(|text| !text.is_empty()).map(|text| text.parse().unwrap_or(0))
}

/// Finds the resource and the clusters of a request, and checks the permission for a verb.
pub async fn resolve(
    context: &Context<'_>,
    reader: &Reader,
    cluster: Option<&str>,
    path: &Objects<'_>,
    verb: &'static str,
) -> Result<Resolved> {
    let mut options = context.options()?;
    let format = context.format()?;
    match (path.name, cluster) {
        (None, _) => options.check_list().map_err(invalid_query)?,
        (Some(_), Some(_)) => {}
        (Some(_), None) => {
            return Err(Status::bad_request(
                "please specify the cluster name when using the resource name to get a specific resource.",
            ));
        }
    }
    let feeds = reader.run(Store::reported_feeds).await?;
    let selected = clusters::selected(context, &feeds, cluster, &options)?;
    let visible = match cluster {
        Some(_) => selected.clone(),
        None => access::visible_feeds(context, &Vec::from_iter(&feeds)).await?,
    };
    let resource = stored_resource(path.group, path.resource);
    let is_history = options.query.removed || options.versions || options.at.is_some();
    let found = versions::find_served_resource(reader, &visible, &resource, path, is_history).await;
    let (mut target, view) =
        found.inspect_err(|_| clusters::warn_if_named_cluster_not_ready(context, cluster, &visible))?;

    restrict_query_to_path(&mut options.query, &resource, path);
    let query = &options.query;
    // Kubernetes authorizes access to a Namespace object within that same namespace.
    let own_namespace = path.name.filter(|_| resource == GroupResource::new("", "namespaces")).map(str::to_owned);
    let wanted = AccessRequest {
        verb,
        resources: &query.resources,
        subresource: path.subresource.unwrap_or_default(),
        namespaces: match &own_namespace {
            // With `injectEvents`, that namespace is not sufficient, because a Namespace object's events are stored in
            // another namespace.
            Some(name) if !options.inject_events => std::slice::from_ref(name),
            _ => &query.namespaces,
        },
        name: only_name(query).unwrap_or_default(),
        history: is_history,
        events: options.inject_events,
    };
    let granted = access::authorize_request(context, reader, &feeds, &selected, wanted).await?;
    if path.subresource.is_some() {
        return Err(Status::unknown_path());
    }
    options.query.clusters = granted.clusters;
    context.warnings.add_redacted(&feeds, &options.query);
    // A history request may omit inconvertible versions. Otherwise it would fail after a change of the storage version.
    let may_omit = cluster.is_none() || options.versions;
    versions::apply_version_views(&mut options, format, vec![view], may_omit)?;
    if let Format::Table(..) = format {
        let clusters = &options.query.clusters;
        target.printer = columns::printer(context, reader, &feeds, clusters, &resource, path.version).await?;
    }
    Ok(Resolved { options, target, feeds })
}

/// Serves one object, one of its old versions, or the list of its versions.
async fn serve_named_object(
    context: &Context<'_>,
    listing: Listing,
    feed: &Feed,
    name: &str,
    options: ListOptions,
) -> Result<Response> {
    let query = options.query;
    let resource = query.resources[0].clone();
    let versions = Source::Versions(Box::new(query.clone()));
    let (found, not_found_suffix) = match options.at {
        Some(at) => (
            history::version_at(listing.reader(), feed, &versions, at).await?,
            " in the retained history at that point",
        ),
        None => {
            let source = if options.versions { versions } else { Source::query(query) };
            let first = source.page(listing.reader(), &Start::First, 1).await?.rows.pop();
            if options.versions && first.is_some() {
                return listing.respond(source, context.warnings).await;
            }
            (first, "")
        }
    };
    let found = found.ok_or_else(|| Status::not_found(&resource.group, &resource.resource, name, not_found_suffix))?;
    listing.respond_one(found, context.warnings).await
}

/// Applies the path to a query. Selectors do not apply to a named object.
fn restrict_query_to_path(query: &mut Query, resource: &GroupResource, path: &Objects<'_>) {
    if let Some(name) = path.name {
        *query =
            Query { names: vec![name.to_owned()], waiting: query.waiting, removed: query.removed, ..Query::default() };
    }
    if let Some(namespace) = path.namespace {
        query.namespaces = vec![namespace.to_owned()];
    }
    query.resources = vec![resource.clone()];
}

/// Returns the single object name that the query selects, if any, for RBAC `resourceNames` checks.
pub fn only_name(query: &Query) -> Option<&str> {
    let name_path = ["metadata", "name"].map(|key| PathStep::Key(key.to_owned()));
    let selected =
        query.fields.iter().filter(|field| field.key.0 == name_path).filter_map(|field| match &field.operator {
            Operator::In(names) => Some(names),
            _ => None,
        });
    selected.chain([&query.names]).find(|names| names.len() == 1).map(|names| names[0].as_str())
}
