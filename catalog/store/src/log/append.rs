//! Collects a transaction's changes, and gives them their positions.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};

use etcd_sync_catalog_core::kind::GroupResource;

use super::{DELETE_LOCK, Entry, LAST_POSITION, now_ms};
use crate::database::{Engine, Parameters, Transaction, Value};
use crate::error::Failure;

/// Maximum number of entries in one row of the log, which readers load whole.
const ENTRIES_MAX: usize = 500;
/// Total object size at which a new change log row is started.
const OBJECT_BYTES_MAX: i64 = 1 << 20;
/// The estimated size of a row without its entries.
const ROW_BYTES: i64 = 200;

/// Takes a lock so that PostgreSQL commits in log position order, which a sequence cannot ensure. The lock ID is
/// arbitrary.
const APPEND_LOCK: &str = "SELECT pg_advisory_xact_lock(7310577382525465954)";

const TARGET: &str = "change_log (position, first_position, time_ms, bytes, object_bytes, cluster, \"group\", resource, \
    alias, entries)";

/// The change log entries that a transaction will append for one cluster. An empty resource name means all resources.
#[derive(Debug, Default)]
pub(crate) struct PendingLogEntries {
    /// Whether the cluster's alias has changed.
    pub alias_changed: bool,
    /// The changes, grouped by resource. A watch follows one resource, so the order between resources does not matter.
    changes: BTreeMap<GroupResource, Vec<EntryBatch>>,
    gaps: BTreeSet<GroupResource>,
    purged: BTreeSet<GroupResource>,
}

/// The entries of one row.
#[derive(Debug, Default)]
struct EntryBatch {
    entries: Vec<Entry>,
    object_bytes: i64,
}

impl PendingLogEntries {
    /// Adds a change whose versions have this size.
    pub fn record(&mut self, resource: &GroupResource, entry: Entry, object_bytes: i64) {
        let runs = self.changes.entry(resource.clone()).or_default();
        match runs.last_mut() {
            Some(run) if run.entries.len() < ENTRIES_MAX && run.object_bytes < OBJECT_BYTES_MAX => {
                run.entries.push(entry);
                run.object_bytes += object_bytes;
            }
            _ => runs.push(EntryBatch { entries: vec![entry], object_bytes }),
        }
    }

    /// Records that the rows of a resource, or of all, have changed without entries. Their watchers must list again.
    pub fn record_gap(&mut self, resource: Option<&GroupResource>) {
        self.gaps.insert(resource.cloned().unwrap_or_default());
    }

    /// Like [`PendingLogEntries::record_gap`], and also deletes the earlier entries and the copies of versions.
    pub fn purge(&mut self, resource: Option<&GroupResource>) {
        self.record_gap(resource);
        self.purged.insert(resource.cloned().unwrap_or_default());
    }

    /// Writes the additions. If there are any, no other transaction can append until this one ends.
    pub async fn append(&self, transaction: &mut Transaction, cluster: &str) -> Result<(), Failure> {
        for resource in &self.purged {
            purge(transaction, cluster, resource).await?;
        }
        let all = GroupResource::default();
        let runs =
            self.changes.iter().flat_map(|(resource, runs)| runs.iter().map(move |run| (resource, Some(run), false)));
        let gaps = self.gaps.iter().map(|resource| (resource, None, false));
        let mut rows = Vec::new();
        let now_ms = now_ms();
        for (resource, run, alias) in
            Vec::from_iter(runs.chain(gaps).chain(self.alias_changed.then_some((&all, None, true))))
        {
            let entries = run.map(|run| serde_json::to_string(&run.entries).expect("entries are valid JSON"));
            let values: [Value<'_>; 8] = [
                now_ms.into(),
                (ROW_BYTES + entries.as_ref().map_or(0, String::len) as i64).into(),
                run.map_or(0, |run| run.object_bytes).into(),
                cluster.into(),
                (&resource.group).into(),
                (&resource.resource).into(),
                alias.into(),
                Value::Text(entries.map(Into::into)),
            ];
            rows.push((run.map_or(1, |run| run.entries.len() as i64), values));
        }
        if rows.is_empty() {
            return Ok(());
        }
        if transaction.engine() == Engine::Postgres {
            transaction.script(APPEND_LOCK).await?;
        }
        let last = transaction.number(LAST_POSITION, &[]).await?;
        let mut position = next_base_position(last, now_ms, RandomState::new().hash_one(last));
        let mut numbered = Vec::new();
        for (count, values) in rows {
            numbered.push([(position + count).into(), (position + 1).into()].into_iter().chain(values).collect());
            position += count;
        }
        transaction.load(TARGET, &numbered).await
    }
}

/// The position after which a transaction's changes begin. The random part keeps a database that has lost commits from
/// repeating their positions, even if the clock was set back.
fn next_base_position(last: i64, now_ms: i64, random: u64) -> i64 {
    last.max(now_ms * 1_000_000) + (random % 1_000_000).cast_signed()
}

async fn purge(transaction: &mut Transaction, cluster: &str, resource: &GroupResource) -> Result<(), Failure> {
    let mut parameters = Parameters::new(transaction.engine());
    let mut condition = format!("cluster = {}", parameters.bind(cluster));
    if !resource.resource.is_empty() {
        let group = parameters.bind(&resource.group);
        let resource = parameters.bind(&resource.resource);
        condition += &format!(" AND \"group\" = {group} AND resource = {resource}");
    }
    if transaction.engine() == Engine::Postgres {
        transaction.script(DELETE_LOCK).await?;
    }
    transaction.run(&format!("DELETE FROM change_versions WHERE {condition}"), &parameters.values).await?;
    // Clear the entries but keep the log rows, because watches of other resources may need to resume from their
    // positions.
    let sql = format!("UPDATE change_log SET entries = NULL WHERE {condition} AND entries IS NOT NULL");
    transaction.run(&sql, &parameters.values).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_positions_are_clock_based_and_monotonic() {
        assert_eq!(next_base_position(5, 7, 3), 7_000_003);
        assert_eq!(next_base_position(9_000_000, 7, 2_000_003), 9_000_003);
    }

    #[test]
    fn log_rows_are_split_at_entry_count_and_size_limits() {
        let lengths = |count, object_bytes| {
            let mut pending = PendingLogEntries::default();
            let pods = GroupResource::new("", "pods");
            (0..count).for_each(|_| pending.record(&pods, Entry(String::new(), None, None), object_bytes));
            Vec::from_iter(pending.changes[&pods].iter().map(|run| run.entries.len()))
        };
        assert_eq!(lengths(1_001, 1), [500, 500, 1]);
        assert_eq!(lengths(3, 600_000), [2, 1]);
    }
}
