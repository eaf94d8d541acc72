//! The handle of an open database.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use etcd_sync_catalog_core::row::Position;

use crate::database::{Database, Engine, Record, Value};
use crate::error::Error;
use crate::fills::Fills;
use crate::retention::Retention;

pub(crate) const CHANGES_TOTAL: &str = "etcd_sync_catalog_changes_total";
pub(crate) const BATCH_SECONDS: &str = "etcd_sync_catalog_batch_seconds";
pub(crate) const HISTORY_BYTES: &str = "etcd_sync_catalog_history_bytes";
pub(crate) const DATABASE_BYTES: &str = "etcd_sync_catalog_database_bytes";

/// The names and descriptions of the metrics that the store records.
pub const METRICS: [(&str, &str); 4] = [
    (CHANGES_TOTAL, "Changes in committed batches"),
    (BATCH_SECONDS, "Time to commit a batch of changes"),
    (HISTORY_BYTES, "Estimated size of the object history"),
    (DATABASE_BYTES, "Size of the database on disk"),
];

/// A connection to the database. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    pub(crate) database: Arc<Database>,
    pub(crate) retention: Arc<Retention>,
    pub(crate) memory: Arc<Mutex<InMemoryState>>,
}

/// The level of free disk space, which determines the feeds that may run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Space {
    /// All feeds may run.
    #[default]
    Enough,
    /// Only the pair's feeds may run.
    Low,
    /// No feed may run.
    Full,
}

/// In-memory state that is not persisted.
#[derive(Default)]
pub(crate) struct InMemoryState {
    pub fills: Fills,
    /// The last batch of each cluster, if it failed.
    pub failures: HashMap<String, WriteFailure>,
    /// The position of the last batch that this process has committed, by cluster.
    pub committed_positions: HashMap<String, Position>,
    /// The number of changes since the planner's statistics were renewed.
    pub changes_since_analyze: u64,
    pub space: Space,
}

/// A cluster's last batch, which the database did not commit.
pub(crate) struct WriteFailure {
    pub problem: String,
    pub position: Position,
    pub time: Instant,
}

impl Store {
    /// A handle for the queries of API clients, which leave connections to the feeds. They can wait for a connection without
    /// a time limit, so the caller must set one.
    pub fn for_requests(&self) -> Store {
        Store { database: self.database.for_requests(), ..self.clone() }
    }

    /// Whether several processes on different hosts can share the database.
    pub fn is_shared(&self) -> bool {
        self.database.engine() == Engine::Postgres
    }

    /// The result of the last measurement by [`Store::maintain`].
    pub fn space(&self) -> Space {
        self.memory().space
    }

    /// Closes all connections, also those of clones. An SQLite database then consists of one file, unless it is open elsewhere.
    pub async fn close(&self) {
        self.database.close().await;
    }

    /// Runs one statement that reads a few rows.
    pub(crate) async fn read_once(&self, sql: &str, values: &[Value<'_>]) -> Result<Vec<Record>, Error> {
        let mut transaction = self.database.read_quickly().await?;
        let records = transaction.run(sql, values).await?;
        transaction.commit().await?;
        Ok(records)
    }

    pub(crate) fn memory(&self) -> MutexGuard<'_, InMemoryState> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("engine", &self.database.engine()).finish_non_exhaustive()
    }
}
