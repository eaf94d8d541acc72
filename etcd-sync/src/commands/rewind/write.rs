//! Writes earlier values to the live primary, each only if its key is unchanged since the plan.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common_etcd::{Error, Etcd, WriteError};
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_planner::restore::GENERATION_DELAY;
use etcd_sync_planner::rewind::order::stages;
use etcd_sync_planner::rewind::restore::{Item, Plan, State, restore_txn};
use futures_util::TryStreamExt;
use tracing::warn;

/// Restored dependents must survive this long. The garbage collector deletes within two seconds.
const SETTLE_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How often dependents are written again after the garbage collector has deleted them.
const ROUNDS_MAX: u32 = 3;

const INTERRUPTED: &str = "the restore did not finish; run the command again to restore the remaining objects";

pub(super) struct Writer<'a> {
    pub(super) primary: &'a Etcd,
    pub(super) scope: &'a Scope,
    pub(super) keyring: &'a Keyring,
    /// The primary's role key, and its `mod_revision` when the plan was made.
    pub(super) role: (Bytes, Revision),
}

impl Writer<'_> {
    /// Writes the planned items, and records the result in their states.
    pub(super) async fn write(&self, plan: &mut Plan) -> Result<()> {
        self.write_planned(plan).await?;
        let (mut stable_since, mut rounds) = (Instant::now(), 0);
        loop {
            let mut owned: Vec<&mut Item> =
                plan.items.iter_mut().filter(|item| item.state == State::Restored && item.has_owners()).collect();
            if owned.is_empty() || stable_since.elapsed() > SETTLE_TIME {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            let mut values = self.primary.get_many(owned.iter().map(|item| item.earlier.key.clone()), 0);
            for item in &mut owned {
                item.state = match values.try_next().await.context(INTERRUPTED)?.flatten() {
                    Some(found) => item.state_if_found(self.scope, self.keyring, &found),
                    None if rounds < ROUNDS_MAX => State::ToRestore,
                    None => State::Vanished,
                };
            }
            if plan.planned().next().is_some() {
                warn!(keys = plan.planned().count(), "restored objects were deleted again; restoring them again");
                self.write_planned(plan).await?;
                (stable_since, rounds) = (Instant::now(), rounds + 1);
            }
        }
    }

    async fn write_planned(&self, plan: &mut Plan) -> Result<()> {
        let planned: Vec<usize> = (0..plan.items.len()).filter(|&index| plan.items[index].is_planned()).collect();
        let values: Vec<KeyValue> = plan.planned().map(|item| item.earlier.clone()).collect();
        for stage in stages(self.scope, self.keyring, &values) {
            if stage.needs_delay {
                tokio::time::sleep(GENERATION_DELAY).await;
            }
            for batch in stage.batches {
                let mut indexes: Vec<usize> = batch.into_iter().map(|index| planned[index]).collect();
                loop {
                    indexes.retain(|&index| plan.items[index].is_planned());
                    if indexes.is_empty() {
                        break;
                    }
                    self.write_first(plan, &indexes).await?;
                }
            }
        }
        Ok(())
    }

    /// Sends one transaction with the first of these items. At least one of them gets its result.
    async fn write_first(&self, plan: &mut Plan, indexes: &[usize]) -> Result<()> {
        let items: Vec<&Item> = indexes.iter().map(|&index| &plan.items[index]).collect();
        let (sent, reply) = self.primary.txn_batch(&mut &items[..], |some| restore_txn(&self.role, some)).await;
        let sent = &indexes[..sent.len()];
        let reply = match reply {
            Err(WriteError::NotApplied(error @ Error::PermissionDenied { .. })) => {
                return Err(error).context(
                    "the primary's etcd user may not write. Pass --primary-user or --primary-cert of one that may",
                );
            }
            reply => reply.context(INTERRUPTED)?,
        };
        if reply.succeeded {
            sent.iter().for_each(|&index| plan.items[index].state = plan.items[index].written_state());
            return Ok(());
        }
        if reply.gets.first().and_then(Option::as_ref).map_or(0, |kv| kv.mod_revision) != self.role.1 {
            bail!("the restore has stopped, because the primary's role has changed; check `etcd-sync status`");
        }
        let found =
            self.primary.get_many(sent.iter().map(|&index| plan.items[index].earlier.key.clone()), reply.revision);
        let found: Vec<Option<KeyValue>> = found.try_collect().await.context(INTERRUPTED)?;
        let revision = |kv: &Option<KeyValue>| kv.as_ref().map(|kv| kv.mod_revision);
        let changed =
            sent.iter().zip(found).filter(|(index, found)| revision(found) != revision(&plan.items[**index].current));
        let changed: Vec<usize> = changed.map(|(index, _)| *index).collect();
        plan.skip_changed(&changed, self.scope, self.keyring);
        Ok(())
    }
}
