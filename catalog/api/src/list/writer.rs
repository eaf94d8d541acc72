//! Writes rows as JSON: a list of objects, of their metadata, or a table. No I/O.

use std::borrow::Cow;
use std::collections::BTreeSet;

use common_apiserver::status::{Result, Status};
use etcd_sync_catalog_core::decode::{OLD_UID, mark_old_uids, to_value};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::ListOptions;
use etcd_sync_catalog_core::row::StoredRow;
use etcd_sync_catalog_core::table;
use etcd_sync_catalog_core::table::custom::Printer;
use etcd_sync_catalog_core::version::{View, table_object};
use http::StatusCode;
use serde_json::{Map, Value, json};

use super::events::Events;
use super::item::Edit;
use crate::format::{Format, IncludeObject};
use crate::route::{GROUP, VERSION};

const EVENTS_ANNOTATION: &str = "shadow.clusterpedia.io/events";
const COLLECTION_COLUMNS: [&str; 7] = ["Cluster", "Group", "Version", "Kind", "Namespace", "Name", "Age"];

/// Whether a response contains one resource type or a collection.
#[derive(Clone, Debug)]
pub enum ResponseScope {
    /// Objects of one resource.
    Resource(Target),
    /// The collection resource with this name.
    Collection(&'static str),
}

/// A resource in the version that the client asked for.
#[derive(Clone, Debug)]
pub struct Target {
    pub resource: GroupResource,
    pub kind: String,
    /// The requested `apiVersion`.
    pub api_version: String,
    /// The columns of a custom resource, if they are known and a table is requested.
    pub printer: Option<Printer>,
}

/// Writes one response. The list's metadata follows its items, because the `continue` token is known last.
#[derive(Debug)]
pub struct Writer {
    scope: ResponseScope,
    format: Format,
    views: Vec<View>,
    only_metadata: bool,
    /// Whether items are annotated with their place in the object history.
    history: bool,
    now_ms: i64,
    begun: bool,
    written: u64,
    /// The resource, version and kind of the objects that were written.
    types: BTreeSet<(GroupResource, String, String)>,
}

/// The 406 error for objects that cannot be converted from their stored API version to the requested one.
pub fn inconvertible(view: &View, objects: &str, stored: &str) -> Status {
    let GroupResource { group, resource } = &view.resource;
    let wanted = view.api_version();
    let message = format!(
        "the catalog cannot convert {objects} from {stored} to {wanted}; request {resource}.{stored}.{group}, or use \
        `etcd-sync-catalog search -o yaml`, which prints each object in its stored version"
    );
    Status::new(StatusCode::NOT_ACCEPTABLE, message)
}

impl Writer {
    pub fn new(scope: ResponseScope, format: Format, options: &ListOptions, now_ms: i64) -> Writer {
        let history = options.query.removed || options.versions || options.at.is_some();
        let views = options.query.views.clone();
        let only_metadata = options.only_metadata;
        Writer {
            scope,
            format,
            views,
            only_metadata,
            history,
            now_ms,
            begun: false,
            written: 0,
            types: BTreeSet::new(),
        }
    }

    /// Serializes a page of list items. The first call also emits the list's opening JSON.
    pub fn rows(&mut self, rows: &[StoredRow], events: &Events) -> Result<String> {
        let mut text = if std::mem::replace(&mut self.begun, true) { String::new() } else { self.beginning() };
        for row in rows {
            if self.written > 0 {
                text.push(',');
            }
            self.written += 1;
            text.push_str(&self.item(row, events)?);
        }
        Ok(text)
    }

    /// Writes the end of a list.
    pub fn end(&self, token: Option<String>, remaining: Option<i64>, position: Option<i64>) -> String {
        let mut paging = Map::new();
        paging.extend(position.map(|position| ("resourceVersion".to_owned(), position.to_string().into())));
        paging.extend(token.map(|token| ("continue".to_owned(), token.into())));
        paging.extend(remaining.map(|remaining| ("remainingItemCount".to_owned(), remaining.into())));
        let members = match (&self.scope, self.format) {
            (ResponseScope::Collection(name), Format::Objects) => {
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

    /// Writes a whole response with one object. Fails if the response needs a conversion that is impossible.
    pub fn single_object_response(&mut self, row: &StoredRow, events: &Events) -> Result<String> {
        Ok(match self.format {
            Format::Table(..) => self.rows(std::slice::from_ref(row), events)? + &self.end(None, None, None),
            _ => format!("{}\n", self.item(row, events)?),
        })
    }

    /// Writes the object of a watch event. Unlike [`Writer::single_object_response`], it can be called again.
    pub fn event(&mut self, row: &StoredRow, position: Option<i64>) -> Result<String> {
        let rows = std::slice::from_ref(row);
        let events = Events::default();
        self.begun = false;
        self.written = 0;
        match self.format {
            Format::Table(..) => Ok(self.rows(rows, &events)? + &self.end(None, None, position)),
            _ => self.item(row, &events).map(Cow::into_owned),
        }
    }

    fn beginning(&self) -> String {
        let (kind, api_version) = match (&self.scope, self.format) {
            (_, Format::Table(version, _)) => ("Table".to_owned(), version.to_owned()),
            (_, Format::Metadata(version)) => ("PartialObjectMetadataList".to_owned(), version.to_owned()),
            (ResponseScope::Resource(target), _) => (format!("{}List", target.kind), target.api_version.clone()),
            (ResponseScope::Collection(_), _) => ("CollectionResource".to_owned(), format!("{GROUP}/{VERSION}")),
        };
        let head = format!(r#"{{"kind":{},"apiVersion":{}"#, Value::from(kind), Value::from(api_version));
        let columns = match (&self.scope, self.format) {
            (ResponseScope::Resource(Target { printer: Some(printer), .. }), Format::Table(..)) => printer.columns(),
            (ResponseScope::Resource(target), Format::Table(..)) => table::columns(&target.resource),
            (ResponseScope::Collection(_), Format::Table(..)) => COLLECTION_COLUMNS
                .map(|name| json!({"name": name, "type": "string", "format": if name == "Name" { "name" } else { "" }}))
                .into(),
            _ => return head + r#","items":["#,
        };
        format!(r#"{head},"columnDefinitions":{},"rows":["#, Value::from(columns))
    }

    fn item<'a>(&mut self, stored: &'a StoredRow, events: &Events) -> Result<Cow<'a, str>> {
        let row = &stored.row;
        let view = self.views.iter().find(|view| view.resource == row.resource);
        if let ResponseScope::Collection(_) = self.scope {
            let (group, version) =
                view.map_or((&row.resource.group, &row.version), |view| (&view.group, &view.version));
            let resource = GroupResource::new(group, &row.resource.resource);
            if !self.types.iter().any(|(known, own, _)| *known == resource && own == version) {
                self.types.insert((resource, version.clone(), row.kind.clone()));
            }
        }
        Ok(match self.format {
            Format::Table(_, IncludeObject::None) => self.table_row(stored, view).to_string().into(),
            Format::Table(..) => {
                let object = self.object(stored, view, events)?;
                let cells = self.table_row(stored, view).to_string();
                format!(r#"{{"object":{object},{}"#, &cells[1..]).into()
            }
            _ => self.object(stored, view, events)?,
        })
    }

    /// The object in the requested version, or its metadata.
    fn object<'a>(&self, stored: &'a StoredRow, view: Option<&View>, events: &Events) -> Result<Cow<'a, str>> {
        let row = &stored.row;
        // Always overwrite the `apiVersion` of a `v1beta1` object, because some were stored under the group
        // `extensions`.
        let is_relabeled =
            |view: &&View| view.version != row.version || view.group != row.resource.group || row.version == "v1beta1";
        let api_version = view.filter(is_relabeled).map(View::api_version);
        let mut edit = Edit {
            only_metadata: self.only_metadata,
            api_version: api_version.as_deref(),
            // Fill in the kind if the row has none, which can happen if the object cannot be decrypted.
            kind: match &self.scope {
                ResponseScope::Resource(target) if row.kind.is_empty() => Some(&target.kind),
                _ => None,
            },
            annotations: if self.history { history_annotations(stored) } else { Vec::new() },
        };
        edit.annotations.extend(events.json_for(stored).map(|events| (EVENTS_ANNOTATION, events)));
        if let Format::Metadata(version) | Format::Table(version, IncludeObject::Metadata) = self.format {
            edit.only_metadata = true;
            edit.api_version = Some(version);
            edit.kind = Some("PartialObjectMetadata");
        }
        match view {
            Some(view) if view.needs_field_conversion(row) => {
                let object = view.convert(stored).ok_or_else(|| inconvertible(view, "the object", &row.version))?;
                Ok(edit.apply(&object.to_string()).into_owned().into())
            }
            Some(view) if !edit.only_metadata && !view.can_convert(stored) => {
                Err(inconvertible(view, "the object", &row.version))
            }
            _ => Ok(edit.apply(&row.object.0)),
        }
    }

    /// A table's row without its object.
    fn table_row(&self, stored: &StoredRow, view: Option<&View>) -> Value {
        let row = &stored.row;
        let ResponseScope::Resource(target) = &self.scope else {
            let age = match u64::try_from(self.now_ms - row.created_ms) {
                Ok(age_ms) if row.created_ms != 0 => common_text::short_age(std::time::Duration::from_millis(age_ms)),
                _ => "<unknown>".to_owned(),
            };
            let converted = view.filter(|view| view.can_convert(stored));
            let (group, version) = converted.map_or((&row.resource.group, &row.version), |it| (&it.group, &it.version));
            return json!({"cells": [stored.cluster, group, version, row.kind, row.namespace, row.name, age]});
        };
        let object = table_object(row).unwrap_or_else(|| json!({"metadata": {"name": row.name}}));
        if let Some(printer) = &target.printer {
            let other_version = view.filter(|view| !view.can_convert(stored)).map(|_| row.version.as_str());
            return json!({"cells": printer.cells(&stored.cluster, &object, other_version, self.now_ms)});
        }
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
    let end = stored.ended.map(|ended| {
        if ended.deleted {
            ("catalog.etcd-sync.io/deleted-at", time(ended.time_ms))
        } else {
            ("catalog.etcd-sync.io/replaced-at", time(ended.time_ms))
        }
    });
    let start = [
        ("catalog.etcd-sync.io/timeline", stored.timeline.to_string()),
        ("catalog.etcd-sync.io/synced-at", time(stored.synced_ms)),
    ];
    let waiting = stored.row.waiting.then(|| ("catalog.etcd-sync.io/waiting", "true".to_owned()));
    let earlier = stored.ended.and_then(|_| to_value(&stored.row.object));
    let mark = earlier.is_some_and(|mut object| mark_old_uids(&mut object)).then(|| (OLD_UID, "true".to_owned()));
    start.into_iter().chain(end).chain(waiting).chain(mark).collect()
}
