//! The catalog's database, in SQLite or PostgreSQL.
//!
//! Both engines share all decisions and most statements. Writers of one cluster take turns on its row in `catalog_feeds`,
//! which also holds the feed's position and the cluster's counters.
//!
//! SQL and migrations belong here. The types of rows and queries are in [`etcd_sync_catalog_core`].

mod args;
mod config;
mod database;
mod erase;
mod error;
mod fills;
mod health;
mod log;
mod maintain;
mod open;
mod read;
mod record;
mod redaction;
mod retention;
mod schema;
mod store;
mod trigrams;
mod write;

pub use args::{StorageArgs, WriteArgs};
pub use error::Error;
pub use log::{Content, Segment, Transition};
pub use open::Access;
pub use read::{Horizon, Page, Snapshot, Usage, VersionCount};
pub use redaction::{Clusters, Redaction};
pub use schema::SCHEMA_VERSION;
pub use store::{METRICS, Space, Store};
pub use write::{BATCH_BYTES_MAX, BATCH_CHANGES_MAX, BATCH_TIME_MAX, Batch, Sweep};
