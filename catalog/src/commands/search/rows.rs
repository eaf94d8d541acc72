//! Prints the objects that a search has found.

use std::time::Duration;

use anyhow::Result;
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::pair::Freshness;
use etcd_sync_catalog_core::row::StoredRow;
use etcd_sync_catalog_core::{query, table};
use serde_json::Value;

use crate::output::Printer;
use crate::reader::{now_ms, object_of};

const COLUMNS: [&str; 11] =
    ["CLUSTER", "KIND", "NAMESPACE", "NAME", "STATUS", "NODE", "AGE", "LAST-SEEN", "OBJECT", "REASON", "MESSAGE"];
/// kubectl's names for the event-only columns at the end of [`COLUMNS`].
const EVENT_COLUMNS: [&str; 3] = ["Object", "Reason", "Message"];

pub fn events() -> GroupResource {
    GroupResource::new("", "events")
}

pub fn columns(with_events: bool) -> &'static [&'static str] {
    &COLUMNS[..COLUMNS.len() - if with_events { 0 } else { EVENT_COLUMNS.len() }]
}

/// Prints an object, or its first `width` cells.
pub fn print(printer: &mut Printer, width: usize, stored: &StoredRow, assessed: &[Freshness]) -> Result<()> {
    let row = &stored.row;
    let now_ms = now_ms();
    let mut object = object_of(stored)?;
    annotate(&mut object, stored);
    let age = Duration::from_millis(u64::try_from(now_ms - row.created_ms).unwrap_or(0));
    let age = if row.created_ms > 0 { common_text::short_age(age) } else { String::new() };
    let last_contact_age =
        assessed.iter().find(|feed| feed.cluster == stored.cluster).map(Freshness::short_age).unwrap_or_default();
    let is_event = row.resource == events();
    let node = if is_event { &object["source"]["host"] } else { &object["spec"]["nodeName"] };
    let cell = |column| table::cell(&row.resource, column, &object, now_ms);
    let status = match row.flag {
        _ if stored.ended.is_some() => Some("deleted".to_owned()),
        _ if row.waiting => Some("waiting".to_owned()),
        Some(flag) => Some(flag.name().to_owned()),
        None if row.deleted_ms.is_some() => Some("Terminating".to_owned()),
        None => cell(if is_event { "Type" } else { "Status" }),
    };
    let status = status.as_deref().or(object["status"]["phase"].as_str()).unwrap_or_default();
    let details = EVENT_COLUMNS.map(|column| is_event.then(|| cell(column)).flatten().unwrap_or_default());
    let kind = row.resource.to_string();
    let node = node.as_str().unwrap_or_default();
    let [subject, reason, message] = &details;
    let cells: [&str; COLUMNS.len()] = [
        &stored.cluster,
        &kind,
        &row.namespace,
        &row.name,
        status,
        node,
        &age,
        &last_contact_age,
        subject,
        reason,
        message,
    ];
    printer.item(&object, &cells[..width])
}

/// Adds the `waiting` and `deleted-at` annotations. The annotations map always exists, because it holds the cluster
/// name.
fn annotate(object: &mut Value, stored: &StoredRow) {
    let Some(Value::Object(annotations)) = object.pointer_mut("/metadata/annotations") else { return };
    if stored.row.waiting {
        annotations.insert("catalog.etcd-sync.io/waiting".to_owned(), "true".into());
    }
    if let Some(ended) = stored.ended {
        annotations.insert("catalog.etcd-sync.io/deleted-at".to_owned(), query::format_time(ended.time_ms).into());
    }
}
