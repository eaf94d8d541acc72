//! Deletes the copies of a resource's objects in one version.

use etcd_sync_catalog_core::kind::GroupResource;

use super::ledger::Ledger;
use super::trim::{DELETE_BYTES_MAX, DELETE_ROWS_MAX};
use crate::database::Value;
use crate::error::Error;
use crate::record::Table;
use crate::retention::HISTORY_ROW_BYTES;
use crate::store::Store;

impl Store {
    /// Deletes the rows and the history of a resource's copies, which have the keys from `from` to before `until`. The
    /// history of the main rows stays complete.
    pub async fn forget_copies(
        &self,
        cluster: &str,
        resource: &GroupResource,
        (from, until): (&str, &str),
    ) -> Result<(), Error> {
        for table in [Table::Current, Table::History] {
            while self.delete_copies(table, cluster, resource, [from, until]).await? {}
        }
        self.truncate_wal().await
    }

    /// Deletes a limited number of rows in one transaction. Returns whether there were any.
    async fn delete_copies(
        &self,
        table: Table,
        cluster: &str,
        resource: &GroupResource,
        [from, until]: [&str; 2],
    ) -> Result<bool, Error> {
        let mut transaction = self.database.write().await?;
        let mut ledger = Ledger::lock(&mut transaction, cluster).await?.unwrap_or_default();
        let sql = format!(
            "SELECT id, object_bytes, flag IS NOT NULL FROM {}
            WHERE cluster = $1 AND etcd_key >= $2 AND etcd_key < $3 LIMIT {DELETE_ROWS_MAX}",
            table.name()
        );
        let mut ids = Vec::new();
        let mut freed = 0;
        for row in transaction.run(&sql, &[cluster.into(), from.into(), until.into()]).await? {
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
        let has_rows = !ids.is_empty();
        if has_rows {
            let sql = format!("DELETE FROM {} WHERE {}", table.name(), transaction.engine().is_in("id", "$1"));
            transaction.run(&sql, &[Value::Integers(ids)]).await?;
            ledger.log.purge(Some(resource));
            ledger.save(&mut transaction, cluster, None).await?;
        }
        transaction.commit().await?;
        Ok(has_rows)
    }
}
