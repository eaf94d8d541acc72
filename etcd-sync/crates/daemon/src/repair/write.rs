//! Writes repairs to the standby while no session runs.

use std::collections::BTreeMap;
use std::sync::Mutex;

use super::error::RepairError;
use bytes::Bytes;
use common_runtime::clock::now_ms;
use common_runtime::lock;
use etcd_sync_core::link::fence::ensure_standby;
use etcd_sync_core::link::foreign::{self, Damage, DamageKind};
use etcd_sync_model::damage::{Damaged, repair_txn};
use etcd_sync_model::recovery::families::Item;
use etcd_sync_model::recovery::order::stages;
use etcd_sync_model::recovery::reverted::{partition_by_backup_capacity, record_edits_txn};
use etcd_sync_pair::cluster::space::SpaceBudget;
use etcd_sync_pair::damage::History;
use etcd_sync_pair::saved::write::SavedStore;
use etcd_sync_pair::write_back::{Fence, Sent, Write, WriteOutcome, Writer, time_to_discover};

/// Repairs keys, and saves each edit in the transaction that reverts it. Edits that cannot be saved are left in place,
/// recorded and returned. A key that has changed since it was read is skipped.
pub async fn repair_keys(
    history: &History<'_>,
    store: &mut SavedStore,
    space: Option<&SpaceBudget<'_>>,
    damaged: Vec<Damaged>,
) -> Result<Vec<Damaged>, RepairError> {
    if damaged.iter().any(|one| one.edit.is_some()) {
        store.refresh(history.standby, history.keys).await?;
    }
    let (admitted, mut left) = partition_by_backup_capacity(store.values(), damaged);
    left.extend(write(history, space, &admitted).await?);
    let entry = |one: &Damaged| (one.before.key.clone(), Some(Damage { unsaved: true, ..damage(history, one) }));
    record(history, &left.iter().map(entry).collect::<Vec<_>>()).await?;
    Ok(left)
}

/// Whether [`repair_keys`] would wait for the garbage collector's discovery. Only deleted keys can cause that.
pub(super) async fn awaits_discovery(history: &History<'_>, damaged: &[Damaged]) -> Result<bool, RepairError> {
    let History { standby, scope, encryption, .. } = *history;
    let stages = stages(scope, &items(history, damaged), &Vec::from_iter(0..damaged.len()));
    let crds = Vec::from_iter(stages.into_iter().flat_map(|stage| stage.crds));
    Ok(!time_to_discover(standby, scope, encryption, &crds).await?.is_zero())
}

fn items(History { scope, encryption, .. }: &History<'_>, damaged: &[Damaged]) -> Vec<Item> {
    let item = |one: &Damaged| Item::new(scope, &encryption.keyring, &one.before);
    damaged.iter().map(|one| item(one).existing(one.damage_kind != DamageKind::Deleted)).collect()
}

/// Builds the ledger entry for a newly damaged key.
pub(super) fn damage(history: &History<'_>, one: &Damaged) -> Damage {
    let keyring = &history.encryption.keyring;
    let manager =
        one.edit.as_ref().and_then(|edit| foreign::changing_manager(keyring, &one.before.key, &one.before.value, edit));
    Damage { touch: one.damage_kind, since_ms: now_ms(), times: 0, contested: false, manager, unsaved: false }
}

/// Writes entries of the ledger of edited keys.
pub(super) async fn record(history: &History<'_>, mut entries: &[(Bytes, Option<Damage>)]) -> Result<(), RepairError> {
    while !entries.is_empty() {
        let (_, outcome) = history.standby.txn_batch(&mut entries, |batch| record_edits_txn(history.keys, batch)).await;
        outcome?;
    }
    Ok(())
}

/// Writes the earlier values. Returns the edits that the standby refuses to save because of their size.
async fn write(
    history: &History<'_>,
    space: Option<&SpaceBudget<'_>>,
    damaged: &[Damaged],
) -> Result<Vec<Damaged>, RepairError> {
    let History { standby, scope, encryption, .. } = *history;
    let items = items(history, damaged);
    let fence = Repair { history, damaged, skipped: Mutex::default() };
    let writer = Writer { etcd: standby, scope, encryption, items: &items, fence: &fence, space };
    writer.write(&Vec::from_iter(0..items.len())).await?;
    let skipped = lock(&fence.skipped);
    Ok(skipped.iter().filter(|(_, why)| **why == Skip::TooLarge).map(|(&index, _)| damaged[index].clone()).collect())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Skip {
    Changed,
    TooLarge,
}

struct Repair<'a> {
    history: &'a History<'a>,
    damaged: &'a [Damaged],
    skipped: Mutex<BTreeMap<usize, Skip>>,
}

impl Fence for Repair<'_> {
    type Error = RepairError;

    async fn prepare(&self, batch: &[usize]) -> Result<Vec<Write>, RepairError> {
        let write = |&index: &usize| {
            let Damaged { before, current_revision, .. } = &self.damaged[index];
            Write {
                index,
                key: before.key.clone(),
                value: before.value.clone(),
                expected: Some(current_revision.get()),
            }
        };
        Ok(batch.iter().filter(|index| !lock(&self.skipped).contains_key(index)).map(write).collect())
    }

    async fn send<'a>(&self, writes: &mut &'a [Write]) -> Sent<'a> {
        let History { standby, keys, scope, .. } = self.history;
        let txn = |some: &[Write]| {
            repair_txn(keys, scope.profiles(), &Vec::from_iter(some.iter().map(|write| &self.damaged[write.index])))
        };
        standby.txn_batch(writes, txn).await
    }

    async fn ensure_intact(&self) -> Result<(), RepairError> {
        let role = self.history.standby.get(&self.history.keys.role).await?.0;
        Ok(ensure_standby(role.as_ref().map(|role| &role.value[..]))?)
    }

    fn record(&self, index: usize, outcome: WriteOutcome) {
        if let WriteOutcome::Changed(_) = outcome {
            lock(&self.skipped).insert(index, Skip::Changed);
        }
    }

    fn skips_too_large(&self, index: usize) -> bool {
        lock(&self.skipped).insert(index, Skip::TooLarge);
        self.damaged[index].edit.is_some()
    }
}
