//! The fence of a restore: a key is written only if it and the cluster's role are unchanged since the plan.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use anyhow::Result;
use common_etcd::{Error, WriteError};
use common_kms::Encryption;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::families::Item;
use etcd_sync_pair::cluster::space::SpaceBudget;
use etcd_sync_pair::write_back::{
    Fence, ROUNDS_MAX, SETTLE_TIME, Sent, Write, WriteBackError, WriteOutcome, Writer, put_if_unchanged,
};
use futures_util::TryStreamExt;

use super::destination::Destination;
use super::plan::{State, WriteBackPlan};

/// The time between two readings of the restored dependents.
const SETTLE_INTERVAL: Duration = Duration::from_millis(500);

/// Writes the planned items, and records the result in their states.
pub async fn write(
    destination: &Destination,
    scope: &Scope,
    encryption: &Encryption,
    plan: &mut WriteBackPlan,
) -> Result<()> {
    let items: Vec<Item> =
        plan.items.iter().map(|item| item.earlier.order.clone().existing(item.current.is_some())).collect();
    let planned: Vec<usize> = (0..items.len()).filter(|&index| plan.items[index].is_planned()).collect();
    let fence = Restore { destination, scope, plan: RefCell::new(plan), changed: RefCell::default() };
    let etcd = destination.etcd();
    let space = &SpaceBudget::new(etcd);
    let writer = Writer { etcd, scope, encryption, items: &items, fence: &fence, space: Some(space) };
    let written = async {
        writer.write(&planned).await?;
        settle(&writer).await
    };
    written.await.map_err(|error| match (destination, error.downcast_ref()) {
        (
            Destination::Primary(_),
            Some(WriteBackError::Write(WriteError::NotApplied(Error::PermissionDenied { .. }))),
        ) => error
            .context("the primary's etcd user may not write. Pass --primary-user or --primary-cert of one that may"),
        _ => error.context("the restore did not finish; run the command again to restore the remaining objects"),
    })
}

/// Watches the restored dependents for a while, and writes those again that disappear. The garbage collector may still
/// treat their owner as deleted, and on a standby the synchronizer does not repair local keys.
async fn settle(writer: &Writer<'_, Restore<'_>>) -> Result<()> {
    let Restore { scope, plan, .. } = writer.fence;
    let mut stable_since = Instant::now();
    let mut rounds = 0;
    loop {
        let is_watched = |index: &usize| plan.borrow().items[*index].may_be_collected();
        let dependents = Vec::from_iter((0..writer.items.len()).filter(is_watched));
        if dependents.is_empty() || stable_since.elapsed() > SETTLE_TIME {
            return Ok(());
        }
        tokio::time::sleep(SETTLE_INTERVAL).await;
        let mut values = writer.etcd.get_many(dependents.iter().map(|&index| writer.items[index].key.clone()), 0);
        let mut collected = Vec::new();
        for &index in &dependents {
            let found = values.try_next().await?.flatten();
            let item = &mut plan.borrow_mut().items[index];
            item.state = match found {
                Some(found) => item.state_if_found(scope, &writer.encryption.keyring, &found),
                None if rounds == ROUNDS_MAX => State::Vanished,
                None => State::ToRestore,
            };
            collected.extend(item.is_planned().then_some(index));
        }
        if !collected.is_empty() {
            let keys = collected.len();
            tracing::warn!(keys, "restored keys were deleted, probably by the garbage collector: restoring them again");
            writer.write(&collected).await?;
            stable_since = Instant::now();
            rounds += 1;
        }
    }
}

struct Restore<'a> {
    destination: &'a Destination,
    scope: &'a Scope,
    plan: RefCell<&'a mut WriteBackPlan>,
    /// The items that have changed, and are not skipped yet.
    changed: RefCell<Vec<usize>>,
}

impl Fence for Restore<'_> {
    type Error = anyhow::Error;

    const TRANSACTIONS_AT_ONCE: usize = 8;

    async fn prepare(&self, batch: &[usize]) -> Result<Vec<Write>> {
        let mut plan = self.plan.borrow_mut();
        plan.skip_changed(&self.changed.take(), self.scope);
        let write = |&index: &usize| -> Result<Write> {
            let item = &plan.items[index];
            let expected = Some(item.current.as_ref().map_or(0, |kv| kv.mod_revision));
            Ok(Write { index, key: item.earlier.key.clone(), value: item.earlier.value.load()?, expected })
        };
        batch.iter().filter(|&&index| plan.items[index].is_planned()).map(write).collect()
    }

    async fn send<'a>(&self, writes: &mut &'a [Write]) -> Sent<'a> {
        self.destination.etcd().txn_batch(writes, |some| self.destination.fenced(put_if_unchanged(some))).await
    }

    async fn ensure_intact(&self) -> Result<()> {
        self.destination.ensure_role().await
    }

    fn record(&self, index: usize, outcome: WriteOutcome) {
        let item = &mut self.plan.borrow_mut().items[index];
        match outcome {
            WriteOutcome::Written if item.current.is_none() => item.state = State::Restored,
            WriteOutcome::Written => item.state = State::Reverted,
            // Controllers may have written the object's status since the plan.
            WriteOutcome::Changed(Some(found)) if item.is_reverted_to(self.scope, &found) => item.current = Some(found),
            WriteOutcome::Changed(_) => self.changed.borrow_mut().push(index),
        }
    }
}
