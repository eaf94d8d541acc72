//! The events that `injectEvents` adds to objects.

use std::collections::{BTreeSet, HashMap};

use common_apiserver::status::Result;
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Column, FieldPath, Operator, Order, PathStep, Query, Requirement, Start};
use etcd_sync_catalog_core::row::StoredRow;
use serde::Deserialize;

use super::source::Source;
use crate::database::Reader;

/// Maximum number of events of one object. The newest ones are kept.
const EVENTS_PER_OBJECT_MAX: usize = 100;
/// Maximum number of bytes of one object's events, which is Kubernetes' limit for annotations.
const BYTES_PER_OBJECT_MAX: usize = 256 << 10;
const OBJECTS_PER_QUERY: usize = 500;

/// The JSON of events, newest first, by the cluster and the UID of their objects.
#[derive(Debug, Default)]
pub struct Events(HashMap<String, HashMap<String, Vec<String>>>);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    involved_object: Reference,
}

#[derive(Deserialize)]
struct Reference {
    uid: String,
}

impl Events {
    /// Reads the events of those rows that are in this cluster.
    pub async fn read(&mut self, reader: &Reader, cluster: &str, rows: &[StoredRow]) -> Result<()> {
        let rows: Vec<_> = rows.iter().filter(|one| one.cluster == cluster && !one.row.uid.is_empty()).collect();
        let by_uid = self.0.entry(cluster.to_owned()).or_default();
        let mut seen_uids = BTreeSet::new();
        let rows: Vec<_> = rows.into_iter().filter(|one| seen_uids.insert(&one.row.uid)).collect();
        for rows in rows.chunks(OBJECTS_PER_QUERY) {
            let add_event = |stored: StoredRow| {
                let Ok(event) = serde_json::from_str::<Event>(&stored.row.object.0) else { return };
                add(by_uid.entry(event.involved_object.uid).or_default(), stored.row.object.0);
            };
            Source::query(query(cluster, rows)).for_each(reader, Start::First, add_event).await?;
        }
        Ok(())
    }

    /// The events of an object as a JSON array, oldest first; `None` if it has none.
    pub fn json_for(&self, stored: &StoredRow) -> Option<String> {
        let events = self.0.get(&stored.cluster)?.get(&stored.row.uid)?;
        Some(format!("[{}]", events.iter().rev().map(String::as_str).collect::<Vec<_>>().join(",")))
    }
}

/// Adds an event to those of an object, unless that exceeds a limit.
fn add(events: &mut Vec<String>, json: String) {
    let fits = || events.iter().chain([&json]).map(String::len).sum::<usize>() <= BYTES_PER_OBJECT_MAX;
    if events.len() < EVENTS_PER_OBJECT_MAX && fits() {
        events.push(json);
    }
}

fn query(cluster: &str, rows: &[&StoredRow]) -> Query {
    // The events of a cluster-scoped object can be in any namespace, so search all namespaces if there is such an
    // object. This is safe, because reading its events requires a cluster-wide permission.
    let mut namespaces: BTreeSet<&String> = rows.iter().map(|one| &one.row.namespace).collect();
    if namespaces.iter().any(|namespace| namespace.is_empty()) {
        namespaces.clear();
    }
    let key = FieldPath(["involvedObject", "uid"].map(|key| PathStep::Key(key.to_owned())).into());
    Query {
        resources: vec![GroupResource::new("", "events")],
        clusters: vec![cluster.to_owned()],
        namespaces: namespaces.into_iter().cloned().collect(),
        fields: vec![Requirement { key, operator: Operator::In(rows.iter().map(|one| one.row.uid.clone()).collect()) }],
        order: vec![Order { column: Column::CreatedAt, descending: true }],
        ..Query::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_events_of_an_object_are_limited_in_number_and_size() {
        let kept = |bytes| {
            let mut events = Vec::new();
            (0..200).for_each(|_| add(&mut events, "x".repeat(bytes)));
            events.len()
        };
        assert_eq!([kept(1 << 10), kept(64 << 10), kept(1 << 20)], [100, 4, 0]);
    }
}
