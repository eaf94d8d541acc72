//! The catalog's database, in SQLite or PostgreSQL.
#![allow(unused_variables)]

use std::path::PathBuf;
use std::time::Duration;

use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use etcd_sync_catalog_core::query::{Cursor, Query, Start};
use etcd_sync_catalog_core::row::{Change, Position, StoredRow};

/// The most changes in one batch.
pub const BATCH_CHANGES_MAX: usize = 2_000;
/// The most bytes of JSON in one batch.
pub const BATCH_BYTES_MAX: usize = 4 << 20;
/// The longest time for which a feed collects a batch.
pub const BATCH_TIME_MAX: Duration = Duration::from_millis(20);

/// The location of the database.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Database")]
pub struct StorageArgs {
    /// Database: sqlite:FILE or postgres://…
    #[arg(long, value_name = "URL", global = true)]
    pub database: Option<String>,
    /// Clusterpedia's storage configuration, instead of --database
    #[arg(long, value_name = "FILE", global = true)]
    pub storage_config: Option<PathBuf>,
}

/// The flags of programs that write rows: history retention, disk reserve and redaction.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct WriteArgs {}

impl WriteArgs {
    /// The decoder's options from `--secrets`, `--redact`, `--exclude-data` and `--exclude-resource`.
    pub fn decoder_options(&self) -> etcd_sync_catalog_core::decode::Options {
        todo!()
    }
}

/// The use of a database.
#[derive(Clone, Copy, Debug)]
pub enum Access<'a> {
    /// Queries of an existing database.
    Read,
    /// Queries and writes. The database is created or migrated.
    Write(&'a WriteArgs),
}

/// A failure of the database. Messages contain no password and no stored value.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The query or its cursor is invalid.
    #[error("{0}")]
    BadQuery(String),
    /// The database cannot be opened, read or written.
    #[error("{0}")]
    Unavailable(String),
}

/// Changes of one cluster, which are committed together with its feed's state.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    /// The state after the changes. They belong to its timeline.
    pub feed: &'a Feed,
    /// The changes in order. A key may occur several times; each applies only if its position is above the row's.
    pub changes: &'a [Change],
    /// Discovery data to add or replace.
    pub kinds: &'a [Kind],
    /// The current time in Unix milliseconds.
    pub now_ms: i64,
}

/// The keys that a fill has finished reading.
#[derive(Clone, Copy, Debug)]
pub struct Sweep<'a> {
    /// The cluster.
    pub cluster: &'a str,
    /// The first key.
    pub from: &'a str,
    /// The key after the last one; `None` for no end.
    pub until: Option<&'a str>,
    /// The position at which the fill began.
    pub began: Position,
    /// The current time in Unix milliseconds.
    pub now_ms: i64,
}

/// A part of a query's result.
#[derive(Debug, Default)]
pub struct Page {
    /// The rows. There can be fewer than the limit if they are large.
    pub rows: Vec<StoredRow>,
    /// The start of the next page; `None` on the last one.
    pub next: Option<Cursor>,
}

/// The size of a cluster's current rows.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// Rows.
    pub rows: u64,
    /// Flagged rows.
    pub flagged: u64,
    /// Bytes of JSON.
    pub bytes: u64,
}

/// The feeds that the free disk space allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Space {
    /// All feeds may run.
    Enough,
    /// Only the pair's feeds may run.
    Low,
    /// No feed may run.
    Full,
}

/// The extent of a cluster's object history.
#[derive(Clone, Copy, Debug, Default)]
pub struct Horizon {
    /// The history is complete from this time on, in Unix milliseconds.
    pub time_ms: i64,
    /// The history is complete from this position on.
    pub position: Position,
}

/// A connection to the database. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Store {}

impl Store {
    /// Opens the database.
    pub async fn open(args: &StorageArgs, access: Access<'_>) -> Result<Store, Error> {
        todo!()
    }
    /// Whether several processes on different hosts can share the database.
    pub fn is_shared(&self) -> bool {
        todo!()
    }
    /// Checks that the database answers.
    pub async fn ping(&self) -> Result<(), Error> {
        todo!()
    }

    /// Commits a batch. Without changes, it only saves the feed's state.
    pub async fn apply(&self, batch: Batch<'_>) -> Result<(), Error> {
        todo!()
    }
    /// Starts to record the keys that batches put in this range, for [`Store::sweep`]. With `rewrite`, a put also replaces
    /// a row at the same position, without adding to the history.
    pub async fn begin_fill(&self, cluster: &str, from: &str, until: Option<&str>, rewrite: bool) -> Result<(), Error> {
        todo!()
    }
    /// Deletes the rows in the range that no batch has put since [`Store::begin_fill`] and that are not newer than the
    /// fill's beginning, and stops recording there. Returns their number.
    pub async fn sweep(&self, sweep: Sweep<'_>) -> Result<u64, Error> {
        todo!()
    }
    /// Deletes a resource's history in a cluster, or that of all its resources.
    pub async fn delete_history(&self, cluster: &str, resource: Option<&GroupResource>) -> Result<(), Error> {
        todo!()
    }
    /// Deletes a resource's rows, history and discovery data in a cluster.
    pub async fn forget_resource(&self, cluster: &str, resource: &GroupResource) -> Result<(), Error> {
        todo!()
    }
    /// Deletes all data of a cluster. Returns the number of its rows.
    pub async fn forget(&self, cluster: &str) -> Result<u64, Error> {
        todo!()
    }
    /// Trims the history, measures the free space and updates metrics, until the shutdown. One writer runs it.
    pub async fn maintain(&self, shutdown: common_runtime::Shutdown) {
        todo!()
    }
    /// The result of the last measurement by [`Store::maintain`].
    pub fn space(&self) -> Space {
        todo!()
    }

    /// All feeds, by name.
    pub async fn feeds(&self) -> Result<Vec<Feed>, Error> {
        todo!()
    }
    /// The discovery data of all clusters, each entry with its cluster.
    pub async fn kinds(&self) -> Result<Vec<(String, Kind)>, Error> {
        todo!()
    }
    /// The size of a cluster's rows.
    pub async fn usage(&self, cluster: &str) -> Result<Usage, Error> {
        todo!()
    }
    /// Reads at most `limit` rows in one transaction. Dropping the future cancels the statement.
    pub async fn page(&self, query: &Query, start: &Start, limit: u32) -> Result<Page, Error> {
        todo!()
    }
    /// Counts a query's rows from `start` on.
    pub async fn count(&self, query: &Query, start: &Start) -> Result<u64, Error> {
        todo!()
    }
    /// Reads the retained versions of one object, newest first, including the current one.
    pub async fn versions(
        &self,
        cluster: &str,
        resource: &GroupResource,
        namespace: &str,
        name: &str,
        start: &Start,
        limit: u32,
    ) -> Result<Page, Error> {
        todo!()
    }
    /// The extent of a cluster's object history.
    pub async fn horizon(&self, cluster: &str) -> Result<Horizon, Error> {
        todo!()
    }
    /// Opens a consistent view of one cluster, which concurrent batches do not change.
    pub async fn snapshot(&self, cluster: &str) -> Result<Snapshot, Error> {
        todo!()
    }
}

/// A read transaction over one cluster.
#[derive(Debug)]
pub struct Snapshot {}

impl Snapshot {
    /// The feed's state; `None` for an unknown cluster.
    pub fn feed(&self) -> Option<&Feed> {
        todo!()
    }
    /// Reads at most `limit` rows after a key, in the byte order of their keys. An empty result is the end.
    pub async fn rows_after(&mut self, key: &str, limit: u32) -> Result<Vec<StoredRow>, Error> {
        todo!()
    }
}
