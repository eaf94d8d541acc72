//! Sends writes in order, resolves failed transactions, and waits for the garbage collector.

use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, Etcd, WriteError};
use common_kms::Encryption;
use common_runtime::retry;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::families::Item;
use etcd_sync_model::recovery::order::{Stage, stages};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::time::sleep;
use tracing::info;

use super::discovery::time_to_discover;
use super::fence::{Fence, Write, WriteBackError, WriteOutcome};
use crate::cluster::space::{SpaceBudget, growth};

/// The time that controllers get to finish deletions that they have begun. The garbage collector acts within two seconds.
pub const SETTLE_TIME: Duration = Duration::from_secs(4);

/// How often objects are written again after controllers have deleted them.
pub const ROUNDS_MAX: u32 = 5;

/// The attempts for a batch that makes no progress.
const TRIES: u32 = 5;
const PAUSE: Duration = Duration::from_millis(500);

pub struct Writer<'a, F> {
    pub etcd: &'a Etcd,
    pub scope: &'a Scope,
    pub encryption: &'a Encryption,
    pub items: &'a [Item],
    pub fence: &'a F,
    /// `None` for the synchronizer, which has its own budget.
    pub space: Option<&'a SpaceBudget<'a>>,
}

impl<F: Fence> Writer<'_, F> {
    /// Writes the items with these indexes: CRDs first, and owners before their dependents.
    pub async fn write(&self, wanted: &[usize]) -> Result<(), F::Error> {
        for stage in stages(self.scope, self.items, wanted) {
            let discovery = time_to_discover(self.etcd, self.scope, self.encryption, &stage.crds).await;
            let discovery = discovery.map_err(WriteBackError::Read)?;
            if !discovery.is_zero() {
                info!(seconds = discovery.as_secs(), "waiting until the garbage collector watches the restored CRDs");
            }
            let delay = stage.delay.max(discovery);
            if !delay.is_zero() {
                sleep(delay).await;
            }
            self.write_stage(&stage).await?;
        }
        Ok(())
    }

    /// Sends deletions, in the opposite order.
    pub async fn delete(&self, wanted: &[usize]) -> Result<(), F::Error> {
        for stage in stages(self.scope, self.items, wanted).into_iter().rev() {
            self.write_stage(&stage).await?;
        }
        Ok(())
    }

    async fn write_stage(&self, stage: &Stage) -> Result<(), F::Error> {
        let at_once = if stage.is_unordered { F::TRANSACTIONS_AT_ONCE } else { 1 };
        let batches = stream::iter(stage.batches.clone()).map(|batch| self.write_batch(batch));
        batches.buffer_unordered(at_once).try_collect().await
    }

    async fn write_batch(&self, mut pending: Vec<usize>) -> Result<(), F::Error> {
        let mut tries = 0;
        let mut may_be_written = false;
        loop {
            let writes = self.fence.prepare(&pending).await?;
            if let Some(space) = self.space {
                let growth = growth(writes.iter().map(|write| write.key.len() + write.value.len()));
                space.admit(growth).await.map_err(WriteBackError::NoSpace)?;
            }
            tries = if writes.len() < pending.len() { 1 } else { tries + 1 };
            let mut rest = &writes[..];
            let Some((failed, error)) = self.send_all(&mut rest).await else { return Ok(()) };
            // Without a compare, a transaction that arrives late could overwrite a later one.
            let is_repeatable = tries < TRIES && failed.iter().all(|write| write.expected.is_some());
            match error {
                Some(WriteError::Unknown(_)) if is_repeatable => may_be_written = true,
                Some(error) if is_repeatable && error.error().is_transient() => sleep(retry::jitter(PAUSE)).await,
                Some(error) => return Err(WriteBackError::Write(error).into()),
                None => {}
            }
            self.fence.ensure_intact().await?;
            if !is_repeatable {
                return Err(WriteBackError::Contended.into());
            }
            pending = self.resolve(failed, may_be_written).await?;
            pending.extend(rest.iter().map(|write| write.index));
        }
    }

    /// Sends transactions until one fails. Returns its writes, with the error unless a compare has failed.
    async fn send_all<'w>(&self, rest: &mut &'w [Write]) -> Option<(&'w [Write], Option<WriteError>)> {
        while !rest.is_empty() {
            match self.fence.send(rest).await {
                (sent, Ok(reply)) if reply.succeeded => {
                    sent.iter().for_each(|write| self.fence.record(write.index, WriteOutcome::Written));
                }
                ([one], Err(WriteError::NotApplied(Error::RequestTooLarge { .. } | Error::TooManyOps { .. })))
                    if self.fence.skips_too_large(one.index) => {}
                (sent, reply) => return Some((sent, reply.err())),
            }
        }
        None
    }

    /// Reads the keys of a failed transaction, and records those that have changed. Returns the items that are not written.
    async fn resolve(&self, failed: &[Write], may_be_written: bool) -> Result<Vec<usize>, WriteBackError> {
        let keys: Vec<Bytes> = failed.iter().map(|write| write.key.clone()).collect();
        let mut values = self.etcd.get_many(keys, 0);
        let mut unwritten = Vec::new();
        for write in failed {
            let found = values.try_next().await?.flatten();
            if may_be_written && found.as_ref().is_some_and(|kv| kv.value == write.value) {
                self.fence.record(write.index, WriteOutcome::Written);
                continue;
            }
            if write.expected != Some(found.as_ref().map_or(0, |kv| kv.mod_revision)) {
                self.fence.record(write.index, WriteOutcome::Changed(found));
            }
            unwritten.push(write.index);
        }
        Ok(unwritten)
    }
}
