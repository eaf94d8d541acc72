//! Lists and single objects of one resource.

use std::collections::BTreeSet;

use axum::response::Response;
use common_apiserver::status::{Result, Status};
use etcd_sync_catalog_core::decode::stored_resource;
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::kind::api_version;
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use etcd_sync_catalog_core::query::{ListOptions, Operator, PathStep, Query, Start};
use etcd_sync_catalog_store::Store;

use crate::access::{self, Wanted};
use crate::context::Context;
use crate::database::Reader;
use crate::discovery::kinds_of;
use crate::failure::invalid_query;
use crate::list::{Listing, Shape, Source, Target};
use crate::route::Objects;
use crate::{clusters, history};

/// Serves a resource path below one cluster or across clusters.
pub async fn serve(context: &Context<'_>, cluster: Option<&str>, path: &Objects<'_>) -> Result<Response> {
    let (mut options, format) = (context.options()?, context.format()?);
    match (path.name, cluster) {
        (None, _) => options.check_list().map_err(invalid_query)?,
        (Some(_), Some(_)) => {}
        (Some(_), None) => {
            return Err(Status::bad_request(
                "please specify the cluster name when using the resource name to get a specific resource.",
            ));
        }
    }
    let reader = context.api.database.reader()?;
    let feeds = reader.run(Store::feeds).await?;
    let selected = clusters::selected(context, &feeds, cluster, &options)?;
    let visible = match cluster {
        Some(_) => selected.clone(),
        None => access::visible(context, &Vec::from_iter(&feeds)).await?,
    };
    let resource = stored_resource(path.group, path.resource);
    let target = target(&reader, &visible, &resource, path).await;
    let target = target.inspect_err(|_| clusters::warn_if_single(context, cluster, &visible))?;

    narrow(&mut options.query, &resource, path);
    let query = &options.query;
    // Kubernetes authorizes a Namespace object as if it were in itself.
    let own_namespace = path.name.filter(|_| resource == GroupResource::new("", "namespaces")).map(str::to_owned);
    let wanted = Wanted {
        verb: if path.name.is_some() { "get" } else { "list" },
        resources: &query.resources,
        subresource: path.subresource.unwrap_or_default(),
        namespaces: match &own_namespace {
            // Its events are in another namespace.
            Some(name) if !options.inject_events => std::slice::from_ref(name),
            _ => &query.namespaces,
        },
        name: only_name(query).unwrap_or_default(),
        history: query.removed || options.versions || options.at.is_some(),
        events: options.inject_events,
    };
    let granted = access::grant(context, &reader, &feeds, &selected, wanted).await?;
    if path.subresource.is_some() {
        return Err(Status::unknown_path());
    }
    options.query.clusters = granted.clusters;
    let listing = Listing::new(reader, Shape::Resource(target), format, &options, context.now_ms);
    match (path.name, selected.as_slice()) {
        (Some(name), [feed]) => named(context, listing, feed, name, options).await,
        _ => listing.respond(Source::query(options.query), context.warnings).await,
    }
}

/// Serves one object, one of its old versions, or the list of its versions.
async fn named(
    context: &Context<'_>,
    listing: Listing,
    feed: &Feed,
    name: &str,
    options: ListOptions,
) -> Result<Response> {
    let query = options.query;
    let resource = query.resources[0].clone();
    let versions = Source::Versions {
        cluster: feed.cluster.clone(),
        resource: resource.clone(),
        namespace: query.namespaces.first().cloned().unwrap_or_default(),
        name: name.to_owned(),
    };
    let (found, more) = match options.at {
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
    let found = found.ok_or_else(|| Status::not_found(&resource.group, &resource.resource, name, more))?;
    listing.respond_one(found, context.warnings).await
}

/// Looks the resource up in the discovery data of these clusters.
async fn target(reader: &Reader, feeds: &[&Feed], resource: &GroupResource, path: &Objects<'_>) -> Result<Target> {
    let find = |kinds: &[(String, Kind)]| {
        let kinds: Vec<_> = kinds_of(kinds, feeds).filter(|(_, kind)| kind.resource == *resource).collect();
        let (_, kind) = kinds.iter().find(|(_, kind)| {
            let scope_fits = match path.namespace {
                Some(_) => kind.namespaced,
                None => !kind.namespaced || path.name.is_none(),
            };
            scope_fits && kind.versions.iter().any(|version| version == path.version)
        })?;
        let (convertible, fixed): (Vec<_>, Vec<_>) = kinds.iter().partition(|(_, kind)| kind.same_in_all_versions);
        let versions = fixed.into_iter().flat_map(|(_, kind): &(String, Kind)| &kind.versions);
        Some(Target {
            resource: resource.clone(),
            kind: kind.kind.clone(),
            api_version: api_version(path.group, path.version),
            convertible: convertible.into_iter().map(|(cluster, _): &(String, Kind)| cluster.clone()).collect(),
            stored_versions: versions.map(|version| api_version(&resource.group, version)).collect::<BTreeSet<_>>(),
        })
    };
    match reader.recent_kinds().and_then(|kinds| find(&kinds)) {
        Some(target) => Ok(target),
        None => find(&reader.kinds().await?).ok_or_else(Status::unknown_path),
    }
}

/// Applies the path to a query. Selectors do not apply to a named object.
fn narrow(query: &mut Query, resource: &GroupResource, path: &Objects<'_>) {
    if let Some(name) = path.name {
        *query =
            Query { names: vec![name.to_owned()], waiting: query.waiting, removed: query.removed, ..Query::default() };
    }
    if let Some(namespace) = path.namespace {
        query.namespaces = vec![namespace.to_owned()];
    }
    query.resources = vec![resource.clone()];
}

/// The name that all results have, which lets a role with `resourceNames` allow the request.
fn only_name(query: &Query) -> Option<&str> {
    let name_path = ["metadata", "name"].map(|key| PathStep::Key(key.to_owned()));
    let selected =
        query.fields.iter().filter(|field| field.key.0 == name_path).filter_map(|field| match &field.operator {
            Operator::In(names) => Some(names),
            _ => None,
        });
    selected.chain([&query.names]).find(|names| names.len() == 1).map(|names| names[0].as_str())
}
