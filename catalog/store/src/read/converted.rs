//! Runs the queries that depend on the versions of objects.

use etcd_sync_catalog_core::query::{Query, Start, matches_converted};
use etcd_sync_catalog_core::version::COPY_MARK;

use super::feeds::Usage;
use super::load::PAGE_BYTES_MAX;
use super::order::SortKey;
use super::page::Page;
use super::select::Selection;
use crate::database::Record;
use crate::error::Error;
use crate::store::Store;

/// The number of rows that are read and converted at once.
const SCANNED_ROWS: u32 = 1_000;

/// The number of a query's rows with one cluster and stored version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionCount {
    /// The cluster's name.
    pub cluster: String,
    /// The version, without the group.
    pub version: String,
    /// The number of rows.
    pub rows: u64,
}

impl Store {
    /// Counts a query's rows by cluster and stored version. It ignores `converted_fields`.
    pub async fn count_by_version(&self, query: &Query) -> Result<Vec<VersionCount>, Error> {
        let mut transaction = self.database.read().await?;
        let start = Start::First;
        let selection = Selection::for_count(&mut transaction, query, &start).await?;
        let sql = format!("SELECT r.cluster, r.version, count(*) {} GROUP BY 1, 2 ORDER BY 1, 2", selection.sql);
        let records = transaction.run(&sql, &selection.parameters.values).await?;
        transaction.commit().await?;
        let read = |row: &Record| {
            Ok(VersionCount { cluster: row.get(0)?, version: row.get(1)?, rows: row.get::<i64>(2)?.unsigned_abs() })
        };
        records.iter().map(read).collect()
    }

    /// The result of [`Store::usage`], with each object counted once. The bytes still include the copies.
    pub async fn object_usage(&self, cluster: &str) -> Result<Usage, Error> {
        let usage = self.usage(cluster).await?;
        let after = char::from(COPY_MARK as u8 + 1);
        let sql = format!(
            "SELECT count(*), count(flag) FROM resources
            WHERE cluster = $1 AND etcd_key >= '{COPY_MARK}' AND etcd_key < '{after}'"
        );
        let Some(row) = self.read_once(&sql, &[cluster.into()]).await?.pop() else { return Ok(usage) };
        let subtract_copies =
            |all: u64, column| row.get::<i64>(column).map(|copies| all.saturating_sub(copies.unsigned_abs()));
        Ok(Usage { rows: subtract_copies(usage.rows, 0)?, flagged: subtract_copies(usage.flagged, 1)?, ..usage })
    }

    /// Reads rows until `limit` of them meet the query's `converted_fields`.
    pub(super) async fn converted_page(&self, query: &Query, start: &Start, limit: u32) -> Result<Page, Error> {
        let (mut from, mut skipped) = match start {
            Start::Offset(offset) => (Start::First, *offset),
            _ => (start.clone(), 0),
        };
        let mut rows = Vec::new();
        let mut bytes = 0;
        loop {
            let page = self.stored_page(query, &from, SCANNED_ROWS).await?;
            for stored in page.rows.into_iter().filter(|stored| matches_converted(query, stored)) {
                if skipped > 0 {
                    skipped -= 1;
                } else if rows.len() < limit.max(1) as usize && bytes < PAGE_BYTES_MAX {
                    bytes += stored.row.object.0.len() as i64;
                    rows.push(stored);
                } else {
                    return Ok(Page { next: rows.last().map(|last| SortKey::of(query).cursor(last)), rows });
                }
            }
            let Some(cursor) = page.next else { return Ok(Page { rows, next: None }) };
            from = Start::After(cursor);
        }
    }

    /// Counts the rows from `start` on that meet the query's `converted_fields`.
    pub(super) async fn converted_count(&self, query: &Query, start: &Start) -> Result<u64, Error> {
        let mut from = start.clone();
        let mut count = 0;
        loop {
            let page = self.converted_page(query, &from, SCANNED_ROWS).await?;
            count += page.rows.len() as u64;
            let Some(cursor) = page.next else { return Ok(count) };
            from = Start::After(cursor);
        }
    }
}
