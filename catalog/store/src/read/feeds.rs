//! Reads each cluster's feed state, discovery data and storage usage.

use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::kind::Kind;
use etcd_sync_catalog_core::query::At;
use etcd_sync_catalog_core::row::Position;

use crate::database::{Record, Value};
use crate::error::{Error, unavailable};
use crate::record;
use crate::store::Store;

/// The size of a cluster's current rows.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    pub rows: u64,
    /// Flagged rows.
    pub flagged: u64,
    /// Bytes of JSON.
    pub bytes: u64,
}

/// The extent of a cluster's object history.
#[derive(Clone, Copy, Debug, Default)]
pub struct Horizon {
    /// The history is complete from this time on, in Unix milliseconds.
    pub time_ms: i64,
    /// The history is complete from this position on.
    pub position: Position,
    /// The history has all deletions after this position. It can be below `position`, as old versions are trimmed first.
    pub deletions: Position,
}

impl Horizon {
    /// Whether `at` precedes the period for which the history is complete. A revision is interpreted in `timeline`.
    pub fn excludes(&self, at: At, timeline: i64) -> bool {
        match at {
            At::Time(time_ms) => time_ms < self.time_ms,
            At::Revision(revision) => Position { timeline, revision } < self.position,
        }
    }
}

impl Store {
    /// All feeds, by name.
    pub async fn feeds(&self) -> Result<Vec<Feed>, Error> {
        let records = self.read_once("SELECT state FROM catalog_feeds ORDER BY cluster", &[]).await?;
        records.iter().map(|row| record::feed(row, 0)).collect()
    }

    /// The discovery data of all clusters, each entry with its cluster.
    pub async fn kinds(&self) -> Result<Vec<(String, Kind)>, Error> {
        self.kinds_for(None).await
    }

    /// With a group, only the part of [`Store::kinds`] that it can serve: its own kinds, and those of the core group.
    pub async fn kinds_for(&self, group: Option<&str>) -> Result<Vec<(String, Kind)>, Error> {
        let values = Vec::from_iter(group.map(|group| Value::from(record::stored_key(group).into_owned())));
        let condition =
            group.map_or("", |_| "WHERE cluster IN (SELECT cluster FROM catalog_feeds) AND \"group\" IN ('', $1)");
        let sql =
            format!("SELECT cluster, discovery FROM catalog_kinds {condition} ORDER BY cluster, \"group\", resource");
        let damaged = |_| unavailable("the discovery data in the table catalog_kinds is damaged");
        let read = |row: &Record| Ok((row.get(0)?, serde_json::from_str(&row.get::<String>(1)?).map_err(damaged)?));
        self.read_once(&sql, &values).await?.iter().map(read).collect()
    }

    /// The size of a cluster's rows. It is read from counters, so this is fast.
    pub async fn usage(&self, cluster: &str) -> Result<Usage, Error> {
        let sql = "SELECT row_count, flagged_count, object_bytes FROM catalog_feeds WHERE cluster = $1";
        let Some(row) = self.read_once(sql, &[cluster.into()]).await?.pop() else { return Ok(Usage::default()) };
        let count = |column| row.get::<i64>(column).map(|number| number.max(0).unsigned_abs());
        Ok(Usage { rows: count(0)?, flagged: count(1)?, bytes: count(2)? })
    }

    /// The extent of a cluster's object history.
    pub async fn horizon(&self, cluster: &str) -> Result<Horizon, Error> {
        let sql = "SELECT horizon_ms, horizon_timeline, horizon_revision, deletions_timeline, deletions_revision
            FROM catalog_feeds WHERE cluster = $1";
        let Some(row) = self.read_once(sql, &[cluster.into()]).await?.pop() else { return Ok(Horizon::default()) };
        Ok(Horizon {
            time_ms: row.get(0)?,
            position: record::position(&row, 1)?,
            deletions: record::position(&row, 3)?,
        })
    }
}
