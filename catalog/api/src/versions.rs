//! Finds the requested version of a resource, and refuses or reports the objects that cannot be converted to it.

use std::collections::BTreeSet;

use common_apiserver::status::{Result, Status};
use common_text::count;
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::kind::{GroupResource, Kind, api_version};
use etcd_sync_catalog_core::query::{ListOptions, Query, Start};
use etcd_sync_catalog_core::version::{Inconvertible, View, is_served_version};
use etcd_sync_catalog_store::VersionCount;
use http::StatusCode;

use crate::context::Context;
use crate::database::Reader;
use crate::discovery::kinds_of;
use crate::failure::invalid_query;
use crate::format::{Format, IncludeObject};
use crate::list::{Target, inconvertible};
use crate::route::Objects;

/// The number of clusters or versions that a message names.
const NAMES_SHOWN: usize = 3;

/// Looks a resource up in the discovery data of these clusters. An API version that they no longer serve is still
/// accepted while objects are stored in it. Requests for the object history accept any version.
pub async fn find_served_resource(
    reader: &Reader,
    feeds: &[&Feed],
    resource: &GroupResource,
    path: &Objects<'_>,
    is_history: bool,
) -> Result<(Target, View)> {
    let candidates = |kinds: &[(String, Kind)]| {
        let matches_scope = |kind: &Kind| match path.namespace {
            Some(_) => kind.namespaced,
            None => !kind.namespaced || path.name.is_none(),
        };
        Vec::from_iter(
            kinds_of(kinds, feeds).filter(|(_, kind)| kind.resource == *resource && matches_scope(kind)).cloned(),
        )
    };
    let find_serving_index =
        |kinds: &[(String, Kind)]| kinds.iter().position(|(_, kind)| is_served_version(kind, path.version));
    let kinds =
        match reader.recent_kinds().map(|kinds| candidates(&kinds)).filter(|kinds| find_serving_index(kinds).is_some())
        {
            Some(kinds) => kinds,
            None => candidates(&reader.kinds().await?),
        };
    let (_, kind) = kinds.get(find_serving_index(&kinds).unwrap_or(0)).ok_or_else(Status::unknown_path)?;
    let is_found = find_serving_index(&kinds).is_some()
        || !resource.group.is_empty() && (is_history || is_stored(reader, &kinds, path.version).await?);
    if !is_found {
        let versions = names(kinds.iter().flat_map(|(_, kind)| &kind.versions).cloned());
        let message = format!("{}: the catalog has {resource} only in {versions}", Status::unknown_path());
        return Err(Status::new(StatusCode::NOT_FOUND, message));
    }
    let api_version = api_version(path.group, path.version);
    let target = Target { resource: resource.clone(), kind: kind.kind.clone(), api_version, printer: None };
    Ok((target, View::new(resource, path.group, path.version, &kinds)))
}

/// Sets the query's API version conversions. If object content is needed, inconvertible objects fail the response
/// unless `may_omit` is set.
pub fn apply_version_views(
    options: &mut ListOptions,
    format: Format,
    mut views: Vec<View>,
    may_omit: bool,
) -> Result<()> {
    if may_omit && needs_content(options, format) {
        let incomplete = views.iter_mut().filter(|view| !view.is_complete(&options.query.clusters));
        incomplete.for_each(|view| view.inconvertible = Inconvertible::Exclude);
    }
    options.query.set_views(views).map_err(invalid_query)
}

/// Looks for objects that cannot be converted before a response begins. It warns about them, or refuses the request.
pub async fn check_convertible(context: &Context<'_>, reader: &Reader, options: &ListOptions) -> Result<()> {
    let format = context.format()?;
    let query = &options.query;
    let needs_content = needs_content(options, format);
    let views = Vec::from_iter(query.views.iter().filter(|view| !view.is_complete(&query.clusters)));
    let is_affected = needs_content || matches!(format, Format::Table(..));
    // Skip continued lists, because the check was already done for their first page.
    if views.is_empty() || !is_affected || options.at.is_some() || matches!(options.start, Start::After(_)) {
        return Ok(());
    }
    let inconvertible_query = Query {
        resources: views.iter().map(|view| view.resource.clone()).collect(),
        views: views.iter().map(|&view| View { inconvertible: Inconvertible::Only, ..view.clone() }).collect(),
        ..query.without_content()
    };
    if options.versions {
        return check_history(context, reader, query, &inconvertible_query, needs_content).await;
    }
    let counts = reader.run(|store| store.count_by_version(&inconvertible_query)).await?;
    if counts.is_empty() {
        return Ok(());
    }
    let (objects, stored) = describe(&counts);
    let requested_versions = names(views.iter().map(|view| view.api_version()));
    match views[0].inconvertible {
        Inconvertible::Exclude => context.warnings.add(format!(
            "the result omits {objects} that the catalog cannot convert from {stored} to {requested_versions}; request the stored version"
        )),
        _ if needs_content => return Err(inconvertible(views[0], &objects, &counts[0].version)),
        _ => context.warnings.add(format!(
            "the catalog cannot convert {objects} from {stored} to {requested_versions}, so the table's cells come from the stored version"
        )),
    }
    Ok(())
}

/// Warns about the omitted entries of an object's history, and refuses the request if no entry remains.
async fn check_history(
    context: &Context<'_>,
    reader: &Reader,
    query: &Query,
    others: &Query,
    needs_content: bool,
) -> Result<()> {
    let Some(other) = reader.run(|store| store.versions_of(others, &Start::First, 1)).await?.rows.pop() else {
        return Ok(());
    };
    let view = &query.views[0];
    let stored = &other.row.version;
    if reader.run(|store| store.versions_of(query, &Start::First, 1)).await?.rows.is_empty() {
        return Err(inconvertible(view, "the object", stored));
    }
    let effect = if needs_content { "the result omits them" } else { "the table's cells come from that version" };
    let requested_version = view.api_version();
    context.warnings.add(format!(
        "the catalog cannot convert the history's entries in {stored} to {requested_version}, so {effect}"
    ));
    Ok(())
}

/// Whether the response has, or depends on, more than the metadata and the table cells of objects.
fn needs_content(options: &ListOptions, format: Format) -> bool {
    let has_objects = matches!(format, Format::Objects | Format::Table(_, IncludeObject::Object));
    has_objects && !options.only_metadata || options.query.tests_content()
}

/// Whether a cluster has a current object of its kind in a version.
async fn is_stored(reader: &Reader, kinds: &[(String, Kind)], version: &str) -> Result<bool> {
    let query = Query {
        resources: kinds.iter().take(1).map(|(_, kind)| kind.resource.clone()).collect(),
        clusters: kinds.iter().map(|(cluster, _)| cluster.clone()).collect(),
        ..Query::default()
    };
    Ok(reader.run(|store| store.count_by_version(&query)).await?.iter().any(|count| count.version == version))
}

/// Formats the object count with cluster names, and the stored API versions, for a message.
fn describe(counts: &[VersionCount]) -> (String, String) {
    let objects = count(counts.iter().map(|one| one.rows).sum(), "object");
    let clusters = names(counts.iter().map(|one| one.cluster.clone()));
    (format!("{objects} of {clusters}"), names(counts.iter().map(|one| one.version.clone())))
}

fn names(names: impl Iterator<Item = String>) -> String {
    let names = Vec::from_iter(names.collect::<BTreeSet<_>>());
    common_text::first(&names, names.len() as u64, NAMES_SHOWN)
}
