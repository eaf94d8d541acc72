//! Get, list and watch. The parent's API server does the selecting and the paging.

use std::io;

use axum::body::Body;
use axum::response::Response;
use common_apiserver::status::document;
use etcd_sync_fleet_api::parse_shallow;
use etcd_sync_fleet_core::distribution::names::{
    CONFIG_GROUP_LABEL, CONFIG_KIND_LABEL, CONFIG_NAMESPACE_LABEL, label_value,
};
use etcd_sync_fleet_core::distribution::shadow::labels;
use futures_util::{AsyncBufReadExt, StreamExt, TryStreamExt};
use http::header::{ACCEPT, ACCEPT_ENCODING};
use http::{Request, StatusCode};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::OwnedSemaphorePermit;

use super::call::ShadowRequest;
use super::error::{Error, Result};
use super::template::to_object;

const LIST_PARAMETERS: [&str; 7] = [
    "limit",
    "continue",
    "resourceVersion",
    "resourceVersionMatch",
    "timeoutSeconds",
    "allowWatchBookmarks",
    "sendInitialEvents",
];

/// Returns one object.
pub async fn get(call: &ShadowRequest<'_>) -> Result<Response> {
    Ok(document(&to_object_or_table(call.manifest().await?, wants_table(call))))
}

/// Returns a page of objects.
pub async fn list(call: &ShadowRequest<'_>) -> Result<Response> {
    let Page { metadata, items } = call.parent.get(&list_url(call)?).await?;
    let as_table = wants_table(call);
    let kind = format!("{}List", call.resource.kind);
    let envelope = if as_table {
        table(&metadata, [])
    } else {
        json!({"apiVersion": call.resource.api_version, "kind": kind, "metadata": metadata, "items": []})
    };
    let mut body = envelope.to_string();
    let end = body.split_off(body.find("[]").expect("the envelope has one empty list") + 1);
    for (index, Item { cells, object }) in items.into_iter().enumerate() {
        body.extend((index > 0).then_some(','));
        body += &if as_table { format!(r#"{{"cells":{cells},"object":{object}}}"#) } else { object };
    }
    Ok(common_http::response::json(StatusCode::OK, body + &end))
}

/// Streams changes, and holds the permit until the stream ends.
pub async fn watch(call: &ShadowRequest<'_>, permit: OwnedSemaphorePermit) -> Result<Response> {
    let request = Request::get(list_url(call)? + "&watch=true").header(ACCEPT_ENCODING, "identity");
    let chunks = call.parent.send(request, None).await?.into_body().into_data_stream();
    let resource = call.resource.clone();
    let as_table = wants_table(call);
    let events = chunks.map_err(io::Error::other).into_async_read().lines().map(move |line| {
        let _owned_by_the_stream = &permit;
        let mut event = parse_shallow(&line?);
        let object = event.get_mut("object").ok_or(io::ErrorKind::InvalidData)?.take();
        event["object"] = match event["type"].as_str() {
            Some("ERROR") => object,
            Some("BOOKMARK") if as_table => table(&version(&object), []),
            Some("BOOKMARK") => {
                json!({"apiVersion": resource.api_version, "kind": resource.kind, "metadata": object["metadata"]})
            }
            _ => to_object_or_table(object, as_table),
        };
        io::Result::Ok(format!("{event}\n"))
    });
    Ok(common_http::response::json(StatusCode::OK, Body::from_stream(events)))
}

#[derive(Deserialize)]
struct Page {
    metadata: Value,
    items: Vec<Item>,
}

/// An object as JSON text, because a whole page of parsed objects would need many times the memory.
#[derive(Deserialize)]
#[serde(from = "Box<RawValue>")]
struct Item {
    cells: Value,
    object: String,
}

impl From<Box<RawValue>> for Item {
    fn from(manifest: Box<RawValue>) -> Item {
        let object = to_object(parse_shallow(manifest.get()));
        Item { cells: cells(&object), object: object.to_string() }
    }
}

fn list_url(call: &ShadowRequest<'_>) -> Result<String> {
    let mut scope = vec![(CONFIG_GROUP_LABEL, call.resource.group.as_str()), (CONFIG_KIND_LABEL, &call.resource.kind)];
    scope.extend((!call.namespace.is_empty()).then_some((CONFIG_NAMESPACE_LABEL, call.namespace)));
    let scope = scope.into_iter().map(|(key, value)| format!("{key}={}", label_value(value))).collect();
    let fields = labels::for_fields(&call.parameter("fieldSelector"))
        .ok_or_else(|| Error::bad_request("field selectors support only metadata.name and metadata.namespace"))?;
    let labels = labels::for_labels(&call.parameter("labelSelector"))
        .ok_or_else(|| Error::bad_request("the label selector has an invalid key"))?;
    // The user's selector comes last, so that it can only narrow the authorized scope.
    let selector =
        String::from_iter(form_urlencoded::byte_serialize([scope, fields, labels].concat().join(",").as_bytes()));
    Ok(format!("{}?labelSelector={selector}&{}", call.manifests_path(), call.query(&LIST_PARAMETERS)))
}

fn wants_table(call: &ShadowRequest<'_>) -> bool {
    call.header(ACCEPT).contains("as=Table")
}

fn to_object_or_table(manifest: Value, as_table: bool) -> Value {
    let object = to_object(manifest);
    if as_table { table(&version(&object), [object]) } else { object }
}

fn version(object: &Value) -> Value {
    json!({"resourceVersion": object["metadata"]["resourceVersion"]})
}

fn cells(object: &Value) -> Value {
    json!([object["metadata"]["name"], object["metadata"]["creationTimestamp"]])
}

fn table(metadata: &Value, objects: impl IntoIterator<Item = Value>) -> Value {
    let columns = json!([{"name": "Name", "type": "string", "format": "name"}, {"name": "Created At", "type": "date"}]);
    let row = |it: Value| json!({"cells": cells(&it), "object": it});
    let mut table =
        json!({"kind": "Table", "apiVersion": "meta.k8s.io/v1", "metadata": metadata, "columnDefinitions": columns});
    table["rows"] = objects.into_iter().map(row).collect();
    table
}
