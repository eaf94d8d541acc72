//! Commits a batch of changes together with its feed's state.

use std::time::{Duration, Instant};

use etcd_sync_catalog_core::decode;
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::kind::Kind;
use etcd_sync_catalog_core::row::{Change, Ended, Flag, NewRow};

use super::ledger::Ledger;
use super::plan::Context;
use super::rows;
use crate::database::Transaction;
use crate::error::{Error, Failure, unavailable};
use crate::record::storable;
use crate::store::{BATCH_SECONDS, CHANGES_TOTAL, Store};

/// Maximum number of changes in one batch.
pub const BATCH_CHANGES_MAX: usize = 2_000;
/// Maximum number of bytes of JSON in one batch.
pub const BATCH_BYTES_MAX: usize = 4 << 20;
/// Maximum time for which a feed collects a batch.
pub const BATCH_TIME_MAX: Duration = Duration::from_millis(20);

/// Maximum wait for a commit. Without it, a connection that lost its server would stop a feed for many minutes.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(120);

/// Maximum length of each name in the flagged row that replaces a rejected one. Five such names must fit into one
/// PostgreSQL index entry.
const NAME_BYTES_MAX: usize = 400;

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

impl Store {
    /// Commits a batch. Without changes, it only saves the feed's state. A row that the database rejects is flagged.
    ///
    /// A batch is refused if its position is behind the stored one, if another process has forgotten the cluster, or if
    /// the database has lost earlier batches. After any error, the feed must continue from its stored state.
    pub async fn apply(&self, batch: Batch<'_>) -> Result<(), Error> {
        let state = self.state_with_failure(batch);
        let result = self.commit_batch(Batch { feed: state.as_ref().unwrap_or(batch.feed), ..batch }).await;
        self.record_batch_result(batch.feed, state.is_some(), &result);
        result
    }

    async fn commit_batch(&self, batch: Batch<'_>) -> Result<(), Error> {
        let began = Instant::now();
        let cluster = &batch.feed.cluster;
        match self.try_write_batch(batch, true).await {
            Err(Failure::Rejected(_)) => {
                let changes = self.flag_rejected(batch).await?;
                self.try_write_batch(Batch { changes: &changes, ..batch }, true).await?;
            }
            result => result?,
        }
        let mut memory = self.memory();
        memory.committed_positions.insert(cluster.clone(), batch.feed.position);
        memory.changes_since_analyze += batch.changes.len() as u64;
        metrics::counter!(CHANGES_TOTAL, "cluster" => cluster.clone()).increment(batch.changes.len() as u64);
        if !batch.changes.is_empty() {
            metrics::histogram!(BATCH_SECONDS).record(began.elapsed());
        }
        Ok(())
    }

    /// Writes a batch, and commits it or rolls it back.
    async fn try_write_batch(&self, batch: Batch<'_>, commit: bool) -> Result<(), Failure> {
        let attempt = async {
            let mut transaction = self.database.write().await?;
            let result = self.write_batch(&mut transaction, batch).await;
            if commit && result.is_ok() {
                return transaction.commit().await;
            }
            transaction.rollback().await;
            result
        };
        let timeout_error =
            |_| Err(unavailable("the database is unreachable or busy: a batch took more than 2m").into());
        tokio::time::timeout(COMMIT_TIMEOUT, attempt).await.unwrap_or_else(timeout_error)
    }

    /// Finds the rejected rows by bisection, without committing anything, and returns the changes with those rows flagged.
    async fn flag_rejected(&self, batch: Batch<'_>) -> Result<Vec<Change>, Error> {
        let mut changes = batch.changes.to_vec();
        let mut ranges_to_bisect = Vec::from_iter(Some(0..changes.len()));
        while let Some(range) = ranges_to_bisect.pop() {
            let code = match self.try_write_batch(Batch { changes: &changes[range.clone()], ..batch }, false).await {
                Ok(()) => continue,
                Err(Failure::Rejected(code)) => code,
                Err(Failure::Other(error)) => return Err(error),
            };
            match &mut changes[range.clone()] {
                [Change::Put(new)] => {
                    tracing::warn!(cluster = batch.feed.cluster, key = ?storable(&new.row.key, NAME_BYTES_MAX), code, "the database rejected an object");
                    **new = flagged(&batch.feed.cluster, new, &code);
                }
                [] | [_] => return Err(Failure::Rejected(code).into()),
                _ => ranges_to_bisect
                    .extend([range.start + range.len() / 2..range.end, range.start..range.start + range.len() / 2]),
            }
        }
        Ok(changes)
    }

    async fn write_batch(&self, transaction: &mut Transaction, batch: Batch<'_>) -> Result<(), Failure> {
        let Batch { feed, changes, kinds, now_ms } = batch;
        let stored = Ledger::lock(transaction, &feed.cluster).await?;
        self.reject_stale_writer(stored.as_ref(), batch)?;
        let is_new = stored.is_none();
        let mut ledger = stored.unwrap_or_default();
        ledger.log.alias_changed = !is_new && ledger.alias != feed.alias;
        if ledger.horizon.revision == 0 && (feed.position.revision > 0 || ledger.horizon_ms == 0) {
            // The history begins with the feed's first position.
            ledger.advance_horizon(Ended { position: feed.position, time_ms: now_ms, deleted: true });
        }
        ledger.position = feed.position;
        let cluster = feed.cluster.as_str();
        let timeline = feed.position.timeline;
        let context = Context { cluster, timeline, now_ms, retention: &self.retention };
        rows::write(self, transaction, &mut ledger, context, changes).await?;
        for kind in kinds {
            let sql = "INSERT INTO catalog_kinds VALUES ($1, $2, $3, $4)
                ON CONFLICT (cluster, \"group\", resource) DO UPDATE SET discovery = excluded.discovery";
            let [group, resource] =
                [&kind.resource.group, &kind.resource.resource].map(|it| storable(it, NAME_BYTES_MAX));
            let discovery = serde_json::to_string(kind).expect("discovery data is valid JSON");
            transaction.run(sql, &[cluster.into(), group.into(), resource.into(), discovery.into()]).await?;
        }
        ledger.save(transaction, cluster, Some(feed)).await
    }

    /// Rejects a batch if another process has written newer data, or if the database has lost this writer's commits.
    fn reject_stale_writer(&self, stored: Option<&Ledger>, batch: Batch<'_>) -> Result<(), Error> {
        let Feed { cluster, position, fill, .. } = batch.feed;
        let starts_over =
            batch.changes.is_empty() && (position.revision == 0 || fill.is_some_and(|fill| fill.done == 0));
        let written = self.memory().committed_positions.get(cluster).copied();
        match stored {
            Some(stored) if *position < stored.position => Err(unavailable(format!(
                "the database has {cluster:?} at revision {} of timeline {}, but this feed is at revision {} of timeline {}: \
                 check that only one catalog writes this cluster",
                stored.position.revision, stored.position.timeline, position.revision, position.timeline
            ))),
            // The database is behind this writer's last commit. This can happen because the pool reconnects silently,
            // even to a replica or a restored backup that lacks the last commits.
            Some(stored) if written.is_some_and(|written| stored.position < written) => {
                self.memory().committed_positions.remove(cluster);
                Err(unavailable(format!(
                    "the database has lost the last changes of {cluster:?}, as after a failover to a replica, so they \
                     are read again from revision {}",
                    stored.position.revision
                )))
            }
            None if written.is_some() && !starts_over => Err(unavailable(format!(
                "another process deleted the data of {cluster:?}, so its feed must start again"
            ))),
            _ => Ok(()),
        }
    }
}

/// Builds the metadata-only row that replaces one rejected by the database.
fn flagged(cluster: &str, rejected: &NewRow, code: &str) -> NewRow {
    let mut row = rejected.row.clone();
    let texts = [&mut row.resource.group, &mut row.resource.resource, &mut row.version, &mut row.kind];
    for text in texts.into_iter().chain([
        &mut row.namespace,
        &mut row.name,
        &mut row.uid,
        &mut row.owner_uid,
        &mut row.scope_rule,
    ]) {
        *text = storable(text, NAME_BYTES_MAX);
    }
    let mut new =
        decode::flagged(cluster, &row, Flag::CannotBeStored, &format!("the database rejected it (error {code})"));
    new.row.key = row.key;
    new
}
