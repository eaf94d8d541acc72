//! Writes rows as JSON: a list of objects, of their metadata, or a table. No I/O.

use std::borrow::Cow;
use std::collections::BTreeSet;

use etcd_sync_catalog_core::decode::to_value;
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::kind::api_version;
use etcd_sync_catalog_core::query::ListOptions;
use etcd_sync_catalog_core::row::StoredRow;
use etcd_sync_catalog_core::table;
use serde_json::{Map, Value, json};

use super::events::Events;
use super::item::Edit;
use crate::format::{Format, IncludeObject};
use crate::route::{GROUP, VERSION};
use crate::warnings::Warnings;

const EVENTS_ANNOTATION: &str = "shadow.clusterpedia.io/events";
const COLLECTION_COLUMNS: [&str; 7] = ["Cluster", "Group", "Version", "Kind", "Namespace", "Name", "Age"];

/// The subject of a response.
#[derive(Debug)]
pub enum Shape {
    /// Objects of one resource.
    Resource(Target),
    /// The collection resource with this name.
    Collection(&'static str),
}

/// A resource in the version that the client asked for.
#[derive(Debug)]
pub struct Target {
    /// The resource.
    pub resource: GroupResource,
    /// The kind.
    pub kind: String,
    /// The requested `apiVersion`.
    pub api_version: String,
    /// The clusters in which its versions differ only in `apiVersion`.
    pub convertible: BTreeSet<String>,
    /// The `apiVersion`s in which the other clusters can have stored it.
    pub stored_versions: BTreeSet<String>,
}

/// Writes one response. The list's metadata follows its items, because the `continue` token is known last.
#[derive(Debug)]
pub struct Writer {
    shape: Shape,
    format: Format,
    only_metadata: bool,
    /// Whether items are annotated with their place in the object history.
    history: bool,
    now_ms: i64,
    begun: bool,
    written: u64,
    /// The resource, version and kind of the objects that were written without conversion.
    types: BTreeSet<(GroupResource, String, String)>,
}

impl Writer {
    pub fn new(shape: Shape, format: Format, options: &ListOptions, now_ms: i64) -> Writer {
        let history = options.query.removed || options.versions || options.at.is_some();
        let only_metadata = options.only_metadata;
        Writer { shape, format, only_metadata, history, now_ms, begun: false, written: 0, types: BTreeSet::new() }
    }

    /// Writes some items of a list, the first time with its beginning.
    pub fn rows(&mut self, rows: &[StoredRow], events: &Events) -> String {
        let mut text = if std::mem::replace(&mut self.begun, true) { String::new() } else { self.beginning() };
        for row in rows {
            if self.written > 0 {
                text.push(',');
            }
            self.written += 1;
            text.push_str(&self.item(row, events));
        }
        text
    }

    /// Writes the end of a list.
    pub fn end(&self, token: Option<String>, remaining: Option<u64>) -> String {
        let mut paging = Map::new();
        paging.extend(token.map(|token| ("continue".to_owned(), token.into())));
        paging.extend(remaining.map(|remaining| ("remainingItemCount".to_owned(), remaining.into())));
        let members = match (&self.shape, self.format) {
            (Shape::Collection(name), Format::Objects) => {
                let types = self.types.iter().map(|(resource, version, kind)| {
                    json!({"group": resource.group, "version": version, "kind": kind, "resource": resource.resource})
                });
                paging.insert("resourceTypes".to_owned(), types.collect());
                paging.insert("metadata".to_owned(), json!({"name": name}));
                Value::Object(paging)
            }
            _ => json!({"metadata": paging}),
        };
        format!("],{}\n", &members.to_string()[1..])
    }

    /// Writes a whole response with one object.
    pub fn single(&mut self, row: &StoredRow, events: &Events) -> String {
        match self.format {
            Format::Table(..) => self.rows(std::slice::from_ref(row), events) + &self.end(None, None),
            _ => format!("{}\n", self.item(row, events)),
        }
    }

    /// Names the versions other than the requested one that were written, or that `more` rows can have.
    pub fn warn_about_versions(&self, more: bool, warnings: &Warnings) {
        let Shape::Resource(target) = &self.shape else { return };
        let written = self.types.iter().map(|(resource, version, _)| api_version(&resource.group, version));
        let mut versions: BTreeSet<String> = written.collect();
        versions.extend(target.stored_versions.iter().filter(|_| more).cloned());
        versions.remove(&target.api_version);
        if !versions.is_empty() {
            let (versions, wanted) = (Vec::from_iter(versions).join(" or "), &target.api_version);
            warnings.add(format!("objects stored as {versions} keep that version and are not converted to {wanted}"));
        }
    }

    fn beginning(&self) -> String {
        let (kind, api_version) = match (&self.shape, self.format) {
            (_, Format::Table(version, _)) => ("Table".to_owned(), version.to_owned()),
            (_, Format::Metadata(version)) => ("PartialObjectMetadataList".to_owned(), version.to_owned()),
            (Shape::Resource(target), _) => (format!("{}List", target.kind), target.api_version.clone()),
            (Shape::Collection(_), _) => ("CollectionResource".to_owned(), format!("{GROUP}/{VERSION}")),
        };
        let head = format!(r#"{{"kind":{},"apiVersion":{}"#, Value::from(kind), Value::from(api_version));
        let columns = match (&self.shape, self.format) {
            (Shape::Resource(target), Format::Table(..)) => table::columns(&target.resource),
            (Shape::Collection(_), Format::Table(..)) => COLLECTION_COLUMNS
                .map(|name| json!({"name": name, "type": "string", "format": if name == "Name" { "name" } else { "" }}))
                .into(),
            _ => return head + r#","items":["#,
        };
        format!(r#"{head},"columnDefinitions":{},"rows":["#, Value::from(columns))
    }

    fn item<'a>(&mut self, stored: &'a StoredRow, events: &Events) -> Cow<'a, str> {
        let row = &stored.row;
        // The type of an object that cannot be decrypted can be unknown.
        let converted = match &self.shape {
            Shape::Resource(target) if row.version.is_empty() || target.convertible.contains(&stored.cluster) => {
                Some(target)
            }
            _ => None,
        };
        let is_known = |(resource, version, _): &(_, String, _)| *resource == row.resource && *version == row.version;
        if converted.is_none() && !self.types.iter().any(is_known) {
            self.types.insert((row.resource.clone(), row.version.clone(), row.kind.clone()));
        }
        let mut edit = Edit {
            only_metadata: self.only_metadata,
            api_version: converted
                .map(|target| target.api_version.as_str())
                .filter(|wanted| wanted.rsplit('/').next() != Some(&row.version)),
            kind: converted.filter(|_| row.kind.is_empty()).map(|target| target.kind.as_str()),
            annotations: if self.history { history_annotations(stored) } else { Vec::new() },
        };
        edit.annotations.extend(events.of(stored).map(|events| (EVENTS_ANNOTATION, events)));
        if let Format::Metadata(version) | Format::Table(version, IncludeObject::Metadata) = self.format {
            (edit.only_metadata, edit.api_version, edit.kind) = (true, Some(version), Some("PartialObjectMetadata"));
        }
        let json = &row.object.0;
        match self.format {
            Format::Table(_, IncludeObject::None) => self.table_row(stored).to_string().into(),
            Format::Table(..) => {
                format!(r#"{{"object":{},{}"#, edit.apply(json), &self.table_row(stored).to_string()[1..]).into()
            }
            _ => edit.apply(json),
        }
    }

    /// A table's row without its object.
    fn table_row(&self, stored: &StoredRow) -> Value {
        let row = &stored.row;
        let Shape::Resource(target) = &self.shape else {
            let age = match u64::try_from(self.now_ms - row.created_ms) {
                Ok(age_ms) if row.created_ms != 0 => common_text::short_age(std::time::Duration::from_millis(age_ms)),
                _ => "<unknown>".to_owned(),
            };
            let group = &row.resource.group;
            return json!({"cells": [stored.cluster, group, row.version, row.kind, row.namespace, row.name, age]});
        };
        let object = to_value(&row.object).unwrap_or_else(|| json!({"metadata": {"name": row.name}}));
        let mut members = json!({"cells": table::cells(&target.resource, &stored.cluster, &object, self.now_ms)});
        let conditions = table::conditions(&target.resource, &object);
        if !conditions.is_empty() {
            members["conditions"] = conditions.into();
        }
        members
    }
}

fn history_annotations(stored: &StoredRow) -> Vec<(&'static str, String)> {
    // The milliseconds are kept, so that these times select the right version as values of `at`.
    let time = |time_ms| format!("{:.3}", jiff::Timestamp::from_millisecond(time_ms).unwrap_or_default());
    let end = stored.ended.map(|ended| match ended.deleted {
        true => ("catalog.etcd-sync.io/deleted-at", time(ended.time_ms)),
        false => ("catalog.etcd-sync.io/replaced-at", time(ended.time_ms)),
    });
    let start = [
        ("catalog.etcd-sync.io/timeline", stored.timeline.to_string()),
        ("catalog.etcd-sync.io/synced-at", time(stored.synced_ms)),
    ];
    start.into_iter().chain(end).collect()
}
