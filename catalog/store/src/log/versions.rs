//! Keeps and finds the versions that the change log refers to.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use etcd_sync_catalog_core::row::StoredRow;
use serde::Serialize;

use super::{AGE_MAX_MS, now_ms};
use crate::database::{Engine, Transaction, Value};
use crate::error::{Error, Failure};
use crate::record::{COLUMNS, Table};

/// The tables with versions, each with its index over the keys.
const TABLES: [(&str, &str); 3] =
    [("resources", "resources_key"), ("resource_history", "history_key"), ("change_versions", "change_versions_key")];

/// A version: its cluster, stored key, timeline and revision.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub(crate) struct VersionReference(pub String, pub String, pub i64, pub i64);

/// The part of a version to read.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Detail {
    WithObject,
    WithoutObject,
}

impl VersionReference {
    pub fn new(cluster: &str, key: &str, (timeline, revision): (i64, i64)) -> VersionReference {
        VersionReference(cluster.to_owned(), key.to_owned(), timeline, revision)
    }
}

/// Saves object versions in `change_versions`: the current rows with these `ids`, and the `transient` versions that
/// were never stored, given as values of [`COLUMNS`].
pub(crate) async fn save_versions<const N: usize>(
    transaction: &mut Transaction,
    ids: Vec<i64>,
    transient: Vec<[Value<'_>; N]>,
) -> Result<(), Failure> {
    let target = format!("change_versions (time_ms, {COLUMNS})");
    let now_ms = now_ms();
    if !ids.is_empty() {
        let is_wanted = transaction.engine().is_in("id", "$2");
        let sql = format!("INSERT INTO {target} SELECT $1, {COLUMNS} FROM resources WHERE {is_wanted}");
        transaction.run(&sql, &[now_ms.into(), Value::Integers(ids)]).await?;
    }
    let mut rows = Vec::new();
    for values in transient {
        rows.push([now_ms.into()].into_iter().chain(values).collect());
    }
    transaction.load(&target, &rows).await
}

/// Copies those of the history's rows that the log can still refer to, before they are trimmed.
pub(crate) async fn save_recent_versions(transaction: &mut Transaction, ids: &[i64]) -> Result<(), Failure> {
    let sql = format!(
        "INSERT INTO change_versions (time_ms, {COLUMNS})
        SELECT ended_ms, {COLUMNS} FROM resource_history WHERE ended_ms > $1 AND {}",
        transaction.engine().is_in("id", "$2")
    );
    transaction.run(&sql, &[(now_ms() - AGE_MAX_MS).into(), Value::Integers(ids.to_vec())]).await.map(drop)
}

/// Loads the referenced object versions as live rows, even if they were since replaced or deleted. Versions that are no
/// longer stored are omitted.
pub(crate) async fn find(
    transaction: &mut Transaction,
    mut wanted: BTreeSet<VersionReference>,
    detail: Detail,
) -> Result<HashMap<VersionReference, Arc<StoredRow>>, Error> {
    const FIELDS: &str =
        "value ->> 0 AS c, value ->> 1 AS k, CAST(value ->> 2 AS BIGINT) AS t, CAST(value ->> 3 AS BIGINT) AS v";
    const IS_WANTED: &str = "cluster = w.c AND etcd_key = w.k AND timeline = w.t AND revision = w.v";
    let selection = match detail {
        Detail::WithObject => Table::Current.selection(),
        Detail::WithoutObject => Table::Current.selection().replace("CAST(object AS", "CAST('' AS"),
    };
    let mut found = HashMap::new();
    for (table, index) in TABLES {
        if wanted.is_empty() {
            break;
        }
        // Force an index lookup per key, regardless of the query planner's statistics.
        let rows = match transaction.engine() {
            Engine::Sqlite => format!("json_each($1)) AS w CROSS JOIN {table} INDEXED BY {index} WHERE {IS_WANTED}"),
            Engine::Postgres => format!(
                "jsonb_array_elements($1::jsonb)) AS w, LATERAL (SELECT * FROM {table} WHERE {IS_WANTED} LIMIT 1) AS r"
            ),
        };
        let sql = format!("SELECT {selection} FROM (SELECT {FIELDS} FROM {rows}");
        let list = serde_json::to_string(&wanted).expect("references are valid JSON");
        for record in transaction.run(&sql, &[list.into()]).await? {
            let stored = Table::Current.read(&record)?;
            let reference =
                VersionReference::new(&stored.cluster, &stored.row.key, (stored.timeline, stored.row.revision));
            wanted.remove(&reference);
            found.insert(reference, Arc::new(stored));
        }
    }
    Ok(found)
}
