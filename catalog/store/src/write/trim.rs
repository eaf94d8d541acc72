//! Deletes rows of the object history.

use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::row::Ended;

use super::ledger::Ledger;
use crate::database::{Parameters, Value};
use crate::error::Error;
use crate::log;
use crate::record::{self, ENDED_COLUMNS};
use crate::retention::HISTORY_ROW_BYTES;
use crate::store::Store;

/// Maximum number of rows that one transaction deletes.
pub(super) const DELETE_ROWS_MAX: usize = 5_000;

/// The size at which a transaction deletes no further row, so that feeds do not wait long.
pub(super) const DELETE_BYTES_MAX: i64 = 32 << 20;

/// The rows of a cluster's history to delete.
#[derive(Clone, Copy)]
pub(crate) enum Trim<'a> {
    /// The old versions, or the deleted objects, that ended before a time: oldest first, until this many bytes are free.
    Oldest { removed: bool, before_ms: i64, bytes: i64 },
    /// The rows of one resource, or of all. Their changes are also removed from the change log.
    Resource(Option<&'a GroupResource>),
}

impl Store {
    /// Deletes a limited number of rows in one transaction, and advances the horizon. Returns their size; 0 if none is left.
    pub(crate) async fn trim(&self, cluster: &str, trim: Trim<'_>) -> Result<i64, Error> {
        let mut transaction = self.database.write().await?;
        let mut ledger = Ledger::lock(&mut transaction, cluster).await?.unwrap_or_default();
        let mut parameters = Parameters::new(transaction.engine());
        let (selection, wanted) = match trim {
            Trim::Oldest { removed, before_ms, bytes } => {
                let removed = parameters.bind(removed);
                let before = parameters.bind(before_ms);
                (format!("AND removed = {removed} AND ended_ms < {before} ORDER BY ended_ms, id"), bytes)
            }
            Trim::Resource(Some(GroupResource { group, resource })) => (
                format!("AND \"group\" = {} AND resource = {}", parameters.bind(group), parameters.bind(resource)),
                i64::MAX,
            ),
            Trim::Resource(None) => (String::new(), i64::MAX),
        };
        let sql = format!(
            "SELECT id, object_bytes, {ENDED_COLUMNS} FROM resource_history WHERE cluster = {} {selection} LIMIT {DELETE_ROWS_MAX}",
            parameters.bind(cluster)
        );
        let mut ids = Vec::new();
        let mut freed = 0;
        for row in transaction.run(&sql, &parameters.values).await? {
            if freed >= wanted.min(DELETE_BYTES_MAX) {
                break;
            }
            ids.push(row.get(0)?);
            freed += row.get::<i64>(1)? + HISTORY_ROW_BYTES;
            ledger.advance_horizon(Ended {
                position: record::position(&row, 2)?,
                time_ms: row.get(4)?,
                deleted: row.get(5)?,
            });
        }
        match trim {
            Trim::Oldest { .. } => log::save_recent_versions(&mut transaction, &ids).await?,
            Trim::Resource(resource) => ledger.log.purge(resource),
        }
        if !ids.is_empty() {
            let sql = format!("DELETE FROM resource_history WHERE {}", transaction.engine().is_in("id", "$1"));
            transaction.run(&sql, &[Value::Integers(ids)]).await?;
            ledger.history_bytes -= freed;
        }
        ledger.save(&mut transaction, cluster, None).await?;
        transaction.commit().await?;
        Ok(freed)
    }
}
