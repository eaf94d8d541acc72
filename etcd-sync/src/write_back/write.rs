//! The fence of a restore: a key is written only if it and the cluster's role are unchanged since the plan.

use std::cell::RefCell;

use anyhow::Result;
use common_etcd::{Error, WriteError};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::families::Item;
use etcd_sync_pair::cluster::space::SpaceBudget;
use etcd_sync_pair::write_back::{
    Collected, Fence, Sent, Write, WriteBackError, WriteOutcome, Writer, put_if_unchanged,
};

use super::destination::Destination;
use super::plan::{State, WriteBackPlan};

/// Writes the planned items, and records the result in their states.
pub async fn write(
    destination: &Destination,
    scope: &Scope,
    keyring: &Keyring,
    plan: &mut WriteBackPlan,
) -> Result<()> {
    let items: Vec<Item> = plan.items.iter().map(|item| Item::new(scope, keyring, &item.earlier)).collect();
    let planned: Vec<usize> = (0..items.len()).filter(|&index| plan.items[index].is_planned()).collect();
    let fence = Restore { destination, scope, keyring, plan: RefCell::new(plan), changed: RefCell::default() };
    let etcd = destination.etcd();
    let space = &SpaceBudget::new(etcd);
    let writer = Writer { etcd, scope, items: &items, fence: &fence, space: Some(space) };
    let written = async {
        writer.write(&planned).await?;
        writer.settle().await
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

struct Restore<'a> {
    destination: &'a Destination,
    scope: &'a Scope,
    keyring: &'a Keyring,
    plan: RefCell<&'a mut WriteBackPlan>,
    /// The items that have changed, and are not skipped yet.
    changed: RefCell<Vec<usize>>,
}

impl Fence for Restore<'_> {
    type Error = anyhow::Error;

    async fn prepare(&self, batch: &[usize]) -> Result<Vec<Write>> {
        let mut plan = self.plan.borrow_mut();
        plan.skip_changed(&self.changed.take(), self.scope, self.keyring);
        let write = |&index: &usize| {
            let item = &plan.items[index];
            let KeyValue { key, value, .. } = item.earlier.clone();
            let expected = Some(item.current.as_ref().map_or(0, |kv| kv.mod_revision));
            item.is_planned().then_some(Write { index, key, value, expected })
        };
        Ok(batch.iter().filter_map(write).collect())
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
            WriteOutcome::Written => item.state = item.written_state(),
            // Controllers may have written the object's status since the plan.
            WriteOutcome::Changed(Some(found)) if item.is_reverted_to(self.scope, &found) => item.current = Some(found),
            WriteOutcome::Changed(_) => self.changed.borrow_mut().push(index),
        }
    }
}

impl Collected for Restore<'_> {
    fn dependents(&self) -> Vec<usize> {
        let items = &self.plan.borrow().items;
        (0..items.len())
            .filter(|&index| items[index].state == State::Restored && items[index].may_have_owners())
            .collect()
    }

    fn on_found(&self, index: usize, found: &KeyValue) {
        let item = &mut self.plan.borrow_mut().items[index];
        item.state = item.state_if_found(self.scope, self.keyring, found);
    }

    fn on_collected(&self, index: usize, is_final: bool) {
        self.plan.borrow_mut().items[index].state = if is_final { State::Vanished } else { State::ToRestore };
    }
}
