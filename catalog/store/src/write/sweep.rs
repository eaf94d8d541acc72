//! Deletes the rows that a fill did not see.

use etcd_sync_catalog_core::row::{Change, Position};

use super::apply::BATCH_CHANGES_MAX;
use super::ledger::Ledger;
use super::plan::Context;
use super::rows;
use crate::database::Parameters;
use crate::error::{Error, unavailable};
use crate::fills::KeyRange;
use crate::store::Store;

/// The number of changes after which the end of a fill renews the planner's statistics.
const ANALYZE_AFTER_CHANGES: u64 = 1_000;

/// The keys that a fill has finished reading.
#[derive(Clone, Copy, Debug)]
pub struct Sweep<'a> {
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

impl Store {
    /// Starts to record the keys that batches put in this range, for [`Store::sweep`]. With `rewrite`, a put also replaces
    /// a row at the same position, without adding to the history.
    pub fn begin_fill(&self, cluster: &str, from: &str, until: Option<&str>, rewrite: bool) {
        let mut memory = self.memory();
        memory.committed_positions.remove(cluster);
        memory.fills.begin(cluster, key_range(from, until), rewrite);
    }

    /// Deletes the rows in the range that no batch has put since [`Store::begin_fill`] and that are not newer than the
    /// fill's beginning, and stops recording there. Returns their number.
    pub async fn sweep(&self, sweep: Sweep<'_>) -> Result<u64, Error> {
        let range = key_range(sweep.from, sweep.until);
        let parts = self.memory().fills.tracked_ranges(sweep.cluster, &range);
        if parts.is_empty() && !range.is_empty() {
            return Err(unavailable(format!("no fill of {:?} is running for these keys", sweep.cluster)));
        }
        let mut deleted = 0;
        for part in parts {
            let mut rest = Some(part);
            while let Some(part) = rest {
                rest = self.sweep_chunk(sweep, part, &mut deleted).await?;
            }
        }
        let is_finished = {
            let mut memory = self.memory();
            memory.fills.end(sweep.cluster, &range);
            memory.fills.tracked_ranges(sweep.cluster, &KeyRange::new("", None)).is_empty()
        };
        if is_finished {
            self.analyze_after(ANALYZE_AFTER_CHANGES).await;
        }
        Ok(deleted)
    }

    /// Renews the planner's statistics if there were this many changes. Queries are still correct if it fails.
    pub(crate) async fn analyze_after(&self, changes: u64) {
        if self.memory().changes_since_analyze < changes {
            return;
        }
        self.memory().changes_since_analyze = 0;
        let sql = if self.is_shared() { "ANALYZE (SKIP_LOCKED) resources" } else { "PRAGMA optimize = 0x10002" };
        if let Err(error) = self.database.run(sql).await {
            tracing::warn!(%error, "cannot renew the database's statistics");
        }
    }

    /// Sweeps the start of a range in one transaction, and returns the rest.
    async fn sweep_chunk(
        &self,
        sweep: Sweep<'_>,
        range: KeyRange,
        deleted: &mut u64,
    ) -> Result<Option<KeyRange>, Error> {
        let Sweep { cluster, began, now_ms, .. } = sweep;
        let mut transaction = self.database.write().await?;
        let mut ledger = Ledger::lock(&mut transaction, cluster).await?.unwrap_or_default();
        let mut parameters = Parameters::new(transaction.engine());
        let mut bounds =
            format!("cluster = {} AND etcd_key >= {}", parameters.bind(cluster), parameters.bind(&range.from));
        if let Some(until) = &range.until {
            bounds += &format!(" AND etcd_key < {}", parameters.bind(until));
        }
        let sql = format!(
            "SELECT etcd_key, id FROM resources WHERE {bounds} ORDER BY etcd_key LIMIT {}",
            BATCH_CHANGES_MAX + 1
        );
        let mut records = transaction.run(&sql, &parameters.values).await?;
        let next = records.split_off(records.len().min(BATCH_CHANGES_MAX)).first().map(|row| row.get(0)).transpose()?;
        let mut changes = Vec::new();
        for record in records {
            let key: String = record.get(0)?;
            if self.memory().fills.has_missed(cluster, &key, record.get(1)?) {
                // Delete at the revision at which the fill began, so that a row written after that revision is kept.
                changes.push(Change::Delete { key, revision: began.revision });
            }
        }
        if !changes.is_empty() {
            let before = ledger.rows;
            let retention = &*self.retention;
            let context = Context { cluster, timeline: began.timeline, now_ms, retention };
            rows::write(self, &mut transaction, &mut ledger, context, &changes).await?;
            ledger.save(&mut transaction, cluster, None).await?;
            *deleted += (before - ledger.rows) as u64;
        }
        transaction.commit().await?;
        Ok(next.map(|from| KeyRange { from, until: range.until.clone() }))
    }
}

/// Builds a key range. NUL, which PostgreSQL rejects, is replaced by the byte 1. This selects the same keys, because no
/// stored key contains NUL.
fn key_range(from: &str, until: Option<&str>) -> KeyRange {
    let bound = |key: &str| key.split_once('\0').map_or_else(|| key.to_owned(), |(start, _)| format!("{start}\u{1}"));
    KeyRange { from: bound(from), until: until.map(bound) }
}
