//! Turns changes into the events of one watch, as lines of JSON. No I/O.

use common_apiserver::status::Result;
use etcd_sync_catalog_core::query::{ListOptions, OwnerId, matches};
use etcd_sync_catalog_core::row::StoredRow;
use etcd_sync_catalog_store::Content;
use serde_json::json;

use crate::format::Format;
use crate::list::{ResponseScope, Target, Writer, with_position};
use crate::watchers::SharedSegment;

/// The annotation of the bookmark that follows the initial events.
const INITIAL_EVENTS_END: &str = "k8s.io/initial-events-end";

/// Selects and formats the events of one watch.
pub struct Events {
    pub target: Target,
    /// The form of the objects.
    pub format: Format,
    /// The search. Its clusters are the permitted ones.
    pub options: ListOptions,
}

impl Events {
    /// The events of a segment's changes after a position. An object that enters the selection is added, and one that leaves
    /// it is deleted in its last selected version, as in Kubernetes.
    pub fn changes(&self, shared: &SharedSegment, after: i64) -> Result<String> {
        let mut text = String::new();
        let mut writer = None;
        let Content::Changes(changes) = &shared.segment.content else { return Ok(text) };
        let query = &self.options.query;
        // A watch accepts only the UID of a direct owner.
        let is_owned =
            |uid: &String| query.owner.as_ref().is_none_or(|it| matches!(&it.id, OwnerId::Uid(own) if own == uid));
        let is_selected = |stored: &&StoredRow| is_owned(&stored.row.owner_uid) && matches(query, stored);
        let numbered = (shared.segment.first..).zip(changes.iter().zip(&shared.rows_with_log_position));
        for (position, (change, [old, new])) in numbered.filter(|(position, _)| *position > after) {
            let selected = [&change.old, &change.new].map(|version| version.as_deref().filter(is_selected));
            let (event, row, positioned) = match selected {
                [None, Some(row)] => ("ADDED", row, new),
                [Some(_), Some(row)] => ("MODIFIED", row, new),
                [Some(row), None] => ("DELETED", row, old),
                [None, None] => continue,
            };
            let row = positioned.get_or_init(|| Box::new(with_position(row, position)));
            text += &line(event, &writer.get_or_insert_with(|| self.writer()).event(row, Some(position))?);
        }
        Ok(text)
    }

    /// Formats `ADDED` events for existing objects. Only the final event may carry a log position, because resuming
    /// from an earlier one would skip the remaining objects.
    pub fn format_initial_events(&self, rows: &[StoredRow], position_of_last: Option<i64>) -> Result<String> {
        let mut text = String::new();
        let mut writer = self.writer();
        for (index, row) in rows.iter().enumerate() {
            let position = position_of_last.filter(|_| index + 1 == rows.len());
            let positioned = position.map(|position| with_position(row, position));
            text += &line("ADDED", &writer.event(positioned.as_ref().unwrap_or(row), position)?);
        }
        Ok(text)
    }

    /// Formats a `BOOKMARK` event. Clients require its object to have the watched type.
    pub fn bookmark(&self, position: i64, ends_initial_events: bool) -> String {
        let version = json!({"resourceVersion": position.to_string()});
        let mut metadata = version.clone();
        if ends_initial_events {
            metadata["annotations"] = json!({INITIAL_EVENTS_END: "true"});
        }
        let partial =
            |api_version| json!({"kind": "PartialObjectMetadata", "apiVersion": api_version, "metadata": metadata});
        let object = match self.format {
            Format::Objects => {
                json!({"kind": self.target.kind, "apiVersion": self.target.api_version, "metadata": metadata})
            }
            Format::Metadata(api_version) => partial(api_version),
            Format::Table(api_version, _) => {
                let rows =
                    Vec::from_iter(ends_initial_events.then(|| json!({"cells": [], "object": partial(api_version)})));
                json!({"kind": "Table", "apiVersion": api_version, "metadata": version, "columnDefinitions": null, "rows": rows})
            }
        };
        line("BOOKMARK", &object.to_string())
    }

    fn writer(&self) -> Writer {
        let now_ms = common_runtime::clock::now_ms().signed();
        Writer::new(ResponseScope::Resource(self.target.clone()), self.format, &self.options, now_ms)
    }
}

/// Formats a watch event as a line of JSON.
pub fn line(event: &str, object: &str) -> String {
    format!("{{\"type\":\"{event}\",\"object\":{}}}\n", object.trim_end())
}
