//! Collection resources, which list objects of several kinds together.

use std::collections::{BTreeMap, BTreeSet};

use axum::response::Response;
use common_apiserver::status::{Result, Status, document, quoted};
use etcd_sync_catalog_core::decode::{built_in_kinds, stored_resource};
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use etcd_sync_catalog_core::query::{VALUES_MAX, check_text};
use etcd_sync_catalog_core::version::{View, is_served_version};
use etcd_sync_catalog_store::Store;
use serde_json::{Value, json};

use crate::access::{self, AccessRequest};
use crate::context::Context;
use crate::failure::invalid_query;
use crate::format::Format;
use crate::list::{Listing, ResponseScope, Source};
use crate::route::{GROUP, VERSION};
use crate::{clusters, versions};

const NAMES: [&str; 3] = ["any", "kuberesources", "workloads"];

/// Maximum number of resources that one request may name with a version.
const VIEWS_MAX: usize = 500;

/// A set of kinds. A part that is `None` matches everything.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Pattern<'a> {
    group: Option<&'a str>,
    version: Option<&'a str>,
    resource: Option<&'a str>,
}

/// Lists the collections and the kinds that they contain.
pub fn list(context: &Context<'_>) -> Result<Response> {
    let api_version = format!("{GROUP}/{VERSION}");
    let item = |name: &str| {
        let types = members(name).into_iter().map(|Pattern { group, version, resource }| {
            json!({"group": group, "version": version.unwrap_or_default(), "resource": resource.unwrap_or_default()})
        });
        let types: Vec<Value> = types.collect();
        json!({"kind": "CollectionResource", "apiVersion": api_version, "metadata": {"name": name}, "resourceTypes": types})
    };
    let Format::Table(table_version, _) = context.format()? else {
        let items = NAMES.map(item);
        return Ok(document(
            &json!({"kind": "CollectionResourceList", "apiVersion": api_version, "metadata": {}, "items": items}),
        ));
    };
    let row = |name: &str| {
        let names = members(name).into_iter().map(|pattern| {
            GroupResource::new(pattern.group.unwrap_or_default(), pattern.resource.unwrap_or("*")).to_string()
        });
        let names = Some(names.collect::<Vec<_>>().join(",")).filter(|names| !names.is_empty());
        json!({"cells": [name, names.as_deref().unwrap_or("*")], "object": item(name)})
    };
    let columns = ["Name", "Resources"].map(|name| json!({"name": name, "type": "string"}));
    let rows = NAMES.map(row);
    Ok(document(
        &json!({"kind": "Table", "apiVersion": table_version, "metadata": {}, "columnDefinitions": columns, "rows": rows}),
    ))
}

/// Lists the objects of a collection.
pub async fn get(context: &Context<'_>, name: &str) -> Result<Response> {
    let Some(name) = NAMES.into_iter().find(|known| *known == name) else {
        return Err(Status::not_found(GROUP, "collectionresources", name, ""));
    };
    let mut options = context.options()?;
    let format = context.format()?;
    options.check_list().map_err(invalid_query)?;
    let patterns = match name {
        "any" => parse_patterns(context.parameter("groups"), context.parameter("resources"))?,
        _ => members(name),
    };
    let reader = context.api.database.reader()?;
    let feeds = reader.run(Store::reported_feeds).await?;
    let selected = clusters::selected(context, &feeds, None, &options)?;
    let visible = access::visible_feeds(context, &selected).await?;
    let sources: BTreeSet<&String> = visible.iter().map(|feed| &feed.cluster).collect();
    let all_kinds = reader.kinds().await?;
    let kinds = all_kinds.iter().filter(|(cluster, _)| sources.contains(cluster)).map(|(_, kind)| kind);
    let views = views(&patterns, kinds.clone(), &all_kinds)?;
    let kinds = kinds.filter(|kind| patterns.iter().any(|pattern| pattern.matches(kind)));
    let resources = Vec::from_iter(kinds.map(|kind| kind.resource.clone()).collect::<BTreeSet<_>>());
    let wanted = AccessRequest {
        verb: "list",
        resources: &resources,
        subresource: "",
        namespaces: &options.query.namespaces,
        name: "",
        history: options.query.removed,
        events: options.inject_events,
    };
    let granted = access::authorize_request(context, &reader, &feeds, &selected, wanted).await?;
    options.query.clusters = granted.clusters;
    options.query.resources = granted.resources;
    versions::apply_version_views(&mut options, format, views, true)?;
    versions::check_convertible(context, &reader, &options).await?;
    if format == Format::Objects && !options.only_metadata {
        context.warnings.add_redacted(&feeds, &options.query);
    }
    let listing = Listing::new(reader, ResponseScope::Collection(name), format, &options, context.now_ms);
    listing.respond(Source::query(options.query), context.warnings).await
}

impl Pattern<'_> {
    fn matches(&self, kind: &Kind) -> bool {
        let kind_resource = &kind.resource;
        self.group.is_none_or(|group| stored_resource(group, &kind_resource.resource) == *kind_resource)
            && self.resource.is_none_or(|resource| resource == kind_resource.resource)
            && self.version.is_none_or(|version| is_served_version(kind, version))
    }
}

/// Builds a conversion view for each resource that is requested in an explicit version or under another API group. The
/// first such pattern that matches is used.
fn views<'k>(
    patterns: &[Pattern<'_>],
    kinds: impl Iterator<Item = &'k Kind>,
    all: &[(String, Kind)],
) -> Result<Vec<View>> {
    let mut requested_versions = BTreeMap::new();
    for kind in kinds {
        let requested_version = patterns.iter().filter(|pattern| pattern.matches(kind)).find_map(|pattern| {
            let group = pattern.group?;
            Some((group, pattern.version.or((group != kind.resource.group).then_some("v1"))?))
        });
        if let Some(requested_version) = requested_version {
            requested_versions.entry(&kind.resource).or_insert(requested_version);
        }
    }
    if requested_versions.len() > VIEWS_MAX {
        let message = format!(
            "the request names {} resources with a version, and the limit is {VIEWS_MAX}",
            requested_versions.len()
        );
        return Err(Status::bad_request(message));
    }
    Ok(requested_versions
        .into_iter()
        .map(|(resource, (group, version))| View::new(resource, group, version, all))
        .collect())
}

/// The kinds of a collection other than `any`.
fn members(name: &str) -> Vec<Pattern<'static>> {
    match name {
        "workloads" => ["deployments", "daemonsets", "statefulsets"]
            .map(|resource| Pattern { group: Some("apps"), version: Some("v1"), resource: Some(resource) })
            .into(),
        "kuberesources" => {
            let groups: BTreeSet<&str> = built_in_kinds().iter().map(|kind| kind.resource.group.as_str()).collect();
            groups.into_iter().map(|group| Pattern { group: Some(group), ..Pattern::default() }).collect()
        }
        _ => Vec::new(),
    }
}

/// The kinds of the collection `any`. An empty group is the core group.
fn parse_patterns<'a>(groups: Option<&'a str>, resources: Option<&'a str>) -> Result<Vec<Pattern<'a>>> {
    let non_empty = |part: &'a str| Some(part).filter(|part| !part.is_empty());
    let mut patterns = Vec::new();
    for (name, forms, list) in [
        ("groups", "GROUP, GROUP/VERSION or *", groups),
        ("resources", "GROUP/RESOURCE or GROUP/VERSION/RESOURCE", resources),
    ] {
        check_text(name, list.unwrap_or_default()).map_err(invalid_query)?;
        for entry in list.into_iter().flat_map(|list| list.split(',')).map(str::trim) {
            let (group, version, resource) = match (name, entry.split('/').collect::<Vec<_>>().as_slice()) {
                ("groups", &["*"]) => (None, None, None),
                ("groups", &[group]) => (Some(group), None, None),
                ("groups", &[group, version]) => (Some(group), non_empty(version), None),
                ("resources", &[group, resource]) if !resource.is_empty() => (Some(group), None, Some(resource)),
                ("resources", &[group, version, resource]) if !resource.is_empty() => {
                    (Some(group), non_empty(version), Some(resource))
                }
                _ => return Err(Status::bad_request(format!("invalid {name} {}: use {forms}", quoted(entry)))),
            };
            patterns.push(Pattern { group, version, resource });
        }
    }
    match patterns.len() {
        0 => {
            Err(Status::bad_request("the collection any needs the parameter groups or resources, such as groups=apps"))
        }
        size if size > VALUES_MAX => Err(Status::bad_request(format!(
            "the number of groups and resources is {size}, and the limit is {VALUES_MAX}"
        ))),
        _ => Ok(patterns),
    }
}
