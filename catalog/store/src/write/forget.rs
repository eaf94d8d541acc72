//! Deletes the data of a cluster or of one of its resources, in short transactions between which other feeds write.

use etcd_sync_catalog_core::feed::{Feed, FillProgress};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::row::{Ended, Position};

use super::ledger::Ledger;
use super::trim::{DELETE_BYTES_MAX, DELETE_ROWS_MAX, Trim};
use crate::database::{Parameters, Value};
use crate::error::{Error, unavailable};
use crate::fills::KeyRange;
use crate::record::{self, Table};
use crate::retention::HISTORY_ROW_BYTES;
use crate::store::Store;

/// Moves the write-ahead log into the file and empties it. It waits only briefly for readers, because it blocks all writers.
const TRUNCATE_WAL: &str = "PRAGMA busy_timeout = 1000; PRAGMA wal_checkpoint(TRUNCATE); PRAGMA busy_timeout = 30000";

/// The rows of a cluster to delete.
#[derive(Clone, Copy)]
enum Scope<'a> {
    /// All rows, while the feed stays at this position.
    Cluster(Position),
    Resource(&'a GroupResource),
    /// A resource's copies in one table, from a key to before another.
    Copies(&'a GroupResource, Table, (&'a str, &'a str)),
}

impl Store {
    /// Deletes a resource's history in a cluster, or that of all its resources.
    pub async fn delete_history(&self, cluster: &str, resource: Option<&GroupResource>) -> Result<(), Error> {
        while self.trim(cluster, Trim::Resource(resource)).await? > 0 {}
        self.truncate_wal().await
    }

    /// Deletes a resource's rows, history and discovery data in a cluster.
    pub async fn forget_resource(&self, cluster: &str, resource: &GroupResource) -> Result<(), Error> {
        while self.delete_rows(cluster, Scope::Resource(resource)).await? > 0 {}
        while self.trim(cluster, Trim::Resource(Some(resource))).await? > 0 {}
        // The discovery data goes last, so that a feed finds the resource again after an interruption.
        let mut transaction = self.database.write().await?;
        let sql = "DELETE FROM catalog_kinds WHERE cluster = $1 AND \"group\" = $2 AND resource = $3";
        transaction.run(sql, &[cluster.into(), (&resource.group).into(), (&resource.resource).into()]).await?;
        transaction.commit().await?;
        self.truncate_wal().await
    }

    /// Deletes the rows and the history of a resource's copies, which have the keys from the first to before the second.
    /// The history of the main rows stays complete.
    pub async fn forget_copies(
        &self,
        cluster: &str,
        resource: &GroupResource,
        keys: (&str, &str),
    ) -> Result<(), Error> {
        for table in [Table::Current, Table::History] {
            while self.delete_rows(cluster, Scope::Copies(resource, table, keys)).await? > 0 {}
        }
        self.truncate_wal().await
    }

    /// Deletes all data of a cluster. Returns the number of its rows.
    pub async fn forget(&self, cluster: &str) -> Result<u64, Error> {
        let Some(position) = self.invalidate(cluster).await? else { return Ok(0) };
        let mut rows = 0;
        while let deleted @ 1.. = self.delete_rows(cluster, Scope::Cluster(position)).await? {
            rows += deleted;
        }
        while self.trim(cluster, Trim::Resource(None)).await? > 0 {}
        let mut transaction = self.database.write().await?;
        require_position(&Ledger::lock(&mut transaction, cluster).await?.unwrap_or_default(), cluster, position)?;
        for table in ["resources", "resource_history", "catalog_kinds", "catalog_feeds"] {
            transaction.run(&format!("DELETE FROM {table} WHERE cluster = $1"), &[cluster.into()]).await?;
        }
        crate::log::forget(&mut transaction, cluster).await?;
        transaction.commit().await?;
        self.memory().committed_positions.remove(cluster);
        self.memory().fills.end(cluster, &KeyRange::new("", None));
        self.truncate_wal().await?;
        Ok(rows)
    }

    /// Removes the copies of deleted and rewritten rows that SQLite's write-ahead log still has.
    pub(crate) async fn truncate_wal(&self) -> Result<(), Error> {
        if self.is_shared() { Ok(()) } else { self.database.run(TRUNCATE_WAL).await }
    }

    /// Resets a feed to revision 0 of a new timeline. This fences its writer, and forces a full read if the deletion is
    /// interrupted.
    async fn invalidate(&self, cluster: &str) -> Result<Option<Position>, Error> {
        let mut transaction = self.database.write().await?;
        let Some(mut ledger) = Ledger::lock(&mut transaction, cluster).await? else {
            transaction.commit().await?;
            return Ok(None);
        };
        let stored = transaction.run("SELECT state FROM catalog_feeds WHERE cluster = $1", &[cluster.into()]).await?;
        let source = stored.first().and_then(|row| record::feed(row, 0).ok()).unwrap_or_default().source;
        ledger.position = Position { timeline: ledger.position.timeline + 1, revision: 0 };
        // The deleted rows are not added to the history, so it is complete only from the new position.
        ledger.advance_horizon(Ended { position: ledger.position, time_ms: 0, deleted: true });
        let feed = Feed {
            cluster: cluster.to_owned(),
            source,
            position: ledger.position,
            fill: Some(FillProgress::default()),
            problem: Some("the cluster's data is partly deleted: run `forget` again if it is not running".to_owned()),
            ..Feed::default()
        };
        ledger.save(&mut transaction, cluster, Some(&feed)).await?;
        transaction.commit().await?;
        Ok(Some(ledger.position))
    }

    /// Deletes a limited number of rows without adding them to the history, and returns that number.
    async fn delete_rows(&self, cluster: &str, scope: Scope<'_>) -> Result<u64, Error> {
        let mut transaction = self.database.write().await?;
        let mut ledger = Ledger::lock(&mut transaction, cluster).await?.unwrap_or_default();
        let engine = transaction.engine();
        let mut parameters = Parameters::new(engine);
        let mut condition = format!("cluster = {}", parameters.bind(cluster));
        let (resource, table, index) = match scope {
            Scope::Cluster(position) => {
                require_position(&ledger, cluster, position)?;
                (None, Table::Current, "resources_key")
            }
            Scope::Resource(resource) => {
                let group = parameters.bind(&resource.group);
                condition +=
                    &format!(" AND \"group\" = {group} AND resource = {}", parameters.bind(&resource.resource));
                (Some(resource), Table::Current, "resources_list")
            }
            Scope::Copies(resource, table, (from, until)) => {
                condition +=
                    &format!(" AND etcd_key >= {} AND etcd_key < {}", parameters.bind(from), parameters.bind(until));
                (Some(resource), table, if table == Table::Current { "resources_key" } else { "history_key" })
            }
        };
        let name = table.name();
        let index = engine.indexed_by(index);
        let sql = format!(
            "SELECT id, object_bytes, flag IS NOT NULL FROM {name} {index} WHERE {condition} LIMIT {DELETE_ROWS_MAX}"
        );
        let mut ids = Vec::new();
        let mut freed = 0;
        for row in transaction.run(&sql, &parameters.values).await? {
            if freed >= DELETE_BYTES_MAX {
                break;
            }
            let bytes: i64 = row.get(1)?;
            ids.push(row.get(0)?);
            freed += bytes;
            match table {
                Table::Current => ledger.count(-1, bytes, row.get(2)?),
                Table::History => ledger.history_bytes -= bytes + HISTORY_ROW_BYTES,
            }
        }
        let count = ids.len() as u64;
        // Without copies, the watchers of the main rows can continue.
        if count > 0 || !matches!(scope, Scope::Copies(..)) {
            ledger.log.purge(resource);
        }
        let sql = format!("DELETE FROM {name} WHERE {}", engine.is_in("id", "$1"));
        transaction.run(&sql, &[Value::Integers(ids)]).await?;
        ledger.save(&mut transaction, cluster, None).await?;
        transaction.commit().await?;
        Ok(count)
    }
}

/// Stops a deletion once a feed has begun to fill the cluster again, because it would delete the new rows too.
fn require_position(ledger: &Ledger, cluster: &str, position: Position) -> Result<(), Error> {
    if ledger.position == position {
        Ok(())
    } else {
        Err(unavailable(format!("another process is writing {cluster:?}: stop its feed, then try again")))
    }
}
