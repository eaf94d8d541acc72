//! Redacts stored rows in place. They keep their IDs, positions and times.

use etcd_sync_catalog_core::decode::Decoder;
use serde::{Deserialize, Serialize};

use super::ledger::Ledger;
use crate::database::{Engine, Value};
use crate::error::Error;
use crate::record::{self, Table};
use crate::store::Store;

/// The entry of `catalog_meta` that exists while the database's files can still have the old bytes of redacted rows.
/// The entry's value is empty, or counts the attempts to remove them.
pub(crate) const ERASE_PENDING: &str = "erase_pending";

/// A table that holds objects.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ObjectTable {
    Current,
    History,
    /// The change log's copies. They are deleted instead of rewritten.
    Log,
}

/// Rows of one cluster to redact.
pub(crate) struct RedactBatch<'a> {
    pub cluster: &'a str,
    pub decoder: &'a Decoder,
    pub place: ObjectTable,
    pub ids: Vec<i64>,
    /// The name and expected value of the progress entry in `catalog_meta`. A different value means that another
    /// process has handled the batch.
    pub progress: [&'a str; 2],
}

impl ObjectTable {
    pub fn name(self) -> &'static str {
        if self == ObjectTable::Log { "change_versions" } else { self.columns().name() }
    }

    /// The table to visit after this one. The current rows come first, because running feeds copy them into the other
    /// two tables.
    pub fn next(self) -> Option<ObjectTable> {
        match self {
            ObjectTable::Current => Some(ObjectTable::History),
            ObjectTable::History => Some(ObjectTable::Log),
            ObjectTable::Log => None,
        }
    }

    fn columns(self) -> Table {
        if self == ObjectTable::History { Table::History } else { Table::Current }
    }
}

impl Store {
    /// Redacts a batch in one transaction, together with the cluster's counters.
    pub(crate) async fn redact_batch(&self, batch: RedactBatch<'_>) -> Result<(), Error> {
        let RedactBatch { cluster, decoder, place, ids, progress } = batch;
        let mut transaction = self.database.write().await?;
        let ledger = Ledger::lock(&mut transaction, cluster).await?;
        let sql = "SELECT count(*) FROM catalog_meta WHERE name = $1 AND value = $2";
        let is_due = transaction.number(sql, &progress.map(Value::from)).await? > 0;
        let Some(mut ledger) = ledger.filter(|_| is_due) else { return Ok(transaction.commit().await?) };

        let engine = transaction.engine();
        let name = place.name();
        let table = place.columns();
        let select = format!("SELECT {} FROM {name} WHERE {}", table.selection(), engine.is_in("id", "$1"));
        let documents = match engine {
            Engine::Sqlite => "labels = $3, object = $4",
            Engine::Postgres => "labels = $3::text::jsonb, object = $4::text::json",
        };
        let update = format!("UPDATE {name} SET flag = $1, object_bytes = $2, {documents} WHERE id = $5");
        let mut has_changed = false;
        for found in transaction.run(&select, &[Value::Integers(ids)]).await? {
            let id = found.get::<i64>(0)?;
            let old = table.read(&found)?;
            // Check the cluster, because SQLite can reuse the ID of a deleted row for a row of another cluster.
            let new = if old.cluster == cluster { decoder.redact_stored(cluster, &old.row) } else { None };
            let Some(new) = new else { continue };
            has_changed = true;
            if place == ObjectTable::Log {
                break;
            }
            let [.., flag, bytes, labels, object] = record::values(cluster, &new, old.timeline, old.synced_ms);
            transaction.run(&update, &[flag, bytes, labels, object, id.into()]).await?;
            for (sign, row) in [(-1, &old.row), (1, &new.row)] {
                match table {
                    Table::Current => ledger.count(sign, row.object.0.len() as i64, row.flag.is_some()),
                    Table::History => ledger.history_bytes += sign * row.object.0.len() as i64,
                }
            }
        }
        if has_changed {
            let sql = "INSERT INTO catalog_meta VALUES ($1, '') ON CONFLICT DO NOTHING";
            transaction.run(sql, &[ERASE_PENDING.into()]).await?;
            // Purge the change log, because it has unredacted copies of the rows. This also makes watchers list again.
            ledger.log.purge(None);
            ledger.save(&mut transaction, cluster, None).await?;
        }
        Ok(transaction.commit().await?)
    }
}
