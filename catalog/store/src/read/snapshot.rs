//! Reads all rows of a cluster as of one moment.

use std::fmt;

use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::row::StoredRow;

use super::load::load;
use crate::database::Transaction;
use crate::error::Error;
use crate::record;
use crate::store::Store;

/// A read transaction over one cluster. SQLite's write-ahead log grows while it is open.
pub struct Snapshot {
    transaction: Transaction,
    cluster: String,
    feed: Option<Feed>,
}

impl Store {
    /// Opens a consistent view of one cluster, which concurrent batches do not change.
    pub async fn snapshot(&self, cluster: &str) -> Result<Snapshot, Error> {
        let mut transaction = self.database.read().await?;
        let stored = transaction.run("SELECT state FROM catalog_feeds WHERE cluster = $1", &[cluster.into()]).await?;
        let feed = stored.first().map(|row| record::feed(row, 0)).transpose()?;
        Ok(Snapshot { transaction, cluster: cluster.to_owned(), feed })
    }
}

impl Snapshot {
    /// The feed's state; `None` for an unknown cluster.
    pub fn feed(&self) -> Option<&Feed> {
        self.feed.as_ref()
    }

    /// Reads at most `limit` rows after a key, in the byte order of their keys. An empty result is the end.
    pub async fn rows_after(&mut self, key: &str, limit: u32) -> Result<Vec<StoredRow>, Error> {
        let sql =
            "SELECT id, object_bytes, FALSE FROM resources WHERE cluster = $1 AND etcd_key > $2 ORDER BY etcd_key";
        Ok(load(&mut self.transaction, sql, &[(&self.cluster).into(), key.into()], 0, limit).await?.rows)
    }

    /// Ends the view and keeps its connection in the pool. A drop would close the connection.
    pub async fn finish(self) {
        self.transaction.rollback().await;
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshot").field("cluster", &self.cluster).finish_non_exhaustive()
    }
}
