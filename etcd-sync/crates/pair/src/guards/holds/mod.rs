//! Reads, renews and releases the [holds](etcd_sync_core::link::holds) of a link. The [`Keeper`] sets them.

mod keeper;
mod readers;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::{Compare, ReadRange, Txn};
use etcd_sync_core::link::holds::{self, Change, RENEWAL_INTERVAL_MS, Renewal, Slots, select};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::controllers::LEASES;

use super::GuardError;
use crate::cluster::lanes::write_lanes;
use crate::cluster::read::{Scan, get_existing};

pub use self::keeper::{HeldLeases, Keeper, Pass};

pub const RENEWAL_INTERVAL: Duration = Duration::from_millis(RENEWAL_INTERVAL_MS);
/// Maximum number of Leases that are listed on one cluster.
pub const LISTED_MAX: usize = 50_000;

/// Keys in one page.
const PAGE: i64 = 5_000;
/// The number of the control plane's Leases that are searched for the newest.
const SAMPLES_MAX: i64 = 50;
/// Attempts at writes that conflict with those of other clients.
const TRIES: usize = 5;
/// etcd's default limit on the compares, and on the operations, of one transaction.
const TXN_OPS: usize = 128;
/// The number of parts in which a group of changes is sent again after a conflict.
const PARTS_AFTER_CONFLICT: usize = 8;

/// The holds of one link in one cluster.
#[derive(Clone, Copy)]
pub struct Holds<'a> {
    pub(super) etcd: &'a Etcd,
    pub(super) keys: &'a StateKeys,
    pub(super) encryption: &'a Encryption,
}

/// The records and their Leases at one revision.
struct Stored {
    slots: Slots,
    revision: Revision,
    /// The Lease among `slots` that was written last.
    newest: Option<KeyValue>,
}

impl Holds<'_> {
    /// The keys of the holds that are in place. A record whose hold was deleted or taken does not count.
    pub async fn list(&self) -> Result<Vec<Bytes>, Error> {
        let slots = self.read().await?.slots;
        let promoted_at = self.promoted_at(&slots).await?;
        Ok(slots.into_iter().filter(|(_, slot)| slot.is_hold(promoted_at)).map(|(key, _)| key).collect())
    }

    /// Deletes all holds and their records while `fence` is true. Returns the names of the holds.
    pub(super) async fn release(&self, fence: &[Compare]) -> Result<Vec<String>, GuardError> {
        let mut names = None;
        for _ in 0..TRIES {
            let slots = self.read().await?.slots;
            let promoted_at = self.promoted_at(&slots).await?;
            let held = slots.iter().filter(|(_, slot)| slot.is_hold(promoted_at));
            names.get_or_insert_with(|| held.map(|(key, _)| holds::name(key)).collect());
            let changes = slots.iter().filter_map(|(key, slot)| holds::release(self.keys, key, slot, promoted_at));
            if commit_changes(self.etcd, fence, &changes.collect::<Vec<_>>()).await? {
                return Ok(names.unwrap_or_default());
            }
        }
        Err(GuardError::Contended)
    }

    /// Renews the holds that are in place and that a controller may read. Restores none.
    pub async fn renew(&self, scope: &Scope, fence: &[Compare]) -> Result<(), GuardError> {
        let mut stored = self.read_records().await?;
        let idle = readers::unread(*self, scope, &select(scope, &stored.slots, None, now_ms())).await?;
        stored.slots.retain(|key, _| !idle.contains(key));
        self.read_leases(&mut stored).await?;
        let sample = self.sample(scope, &stored).await?;
        let renewal = self.renewal(sample.as_ref());
        let changes = stored.slots.iter().filter_map(|(key, slot)| holds::renew(key, slot, renewal).transpose());
        commit_changes(self.etcd, fence, &changes.collect::<Result<Vec<_>, _>>()?).await.map(drop)
    }

    async fn read(&self) -> Result<Stored, Error> {
        let mut stored = self.read_records().await?;
        self.read_leases(&mut stored).await?;
        Ok(stored)
    }

    /// The number of records is bounded, and each is small, so they fit in one response.
    async fn read_records(&self) -> Result<Stored, Error> {
        let prefix = &self.keys.holds_prefix;
        let request = ReadRange { range: KeyRange::prefix(prefix), limit: 0, keys_only: false, revision: 0 };
        let page = self.etcd.read(request).await?;
        let mut slots = Slots::new();
        for record in &page.kvs {
            slots.entry(record.key.slice(prefix.len()..)).or_default().set_record(record);
        }
        Ok(Stored { slots, revision: page.revision, newest: None })
    }

    async fn read_leases(&self, stored: &mut Stored) -> Result<(), Error> {
        let found = get_existing(self.etcd, stored.slots.keys().cloned().collect(), stored.revision).await?;
        self.encryption.unwrap_keys(&found).await;
        for lease in &found {
            stored.slots.entry(lease.key.clone()).or_default().set_lease(&self.encryption.keyring, lease);
        }
        stored.newest = found.into_iter().max_by_key(|lease| lease.mod_revision);
        Ok(())
    }

    /// The revision at which the cluster stopped being a standby. It is read only if a Lease cannot be decrypted.
    async fn promoted_at(&self, slots: &Slots) -> Result<Option<StandbyRevision>, Error> {
        if slots.values().all(|slot| slot.lease.is_some() || slot.lease_revision == 0) {
            return Ok(None);
        }
        let (role, _) = self.etcd.get(&self.keys.role).await?;
        let promoted = role.filter(|role| Role::of_key(Some(role)) != Role::Standby);
        Ok(promoted.map(|role| StandbyRevision(role.mod_revision)))
    }

    /// See [`Renewal::sample`]. A running control plane renews its Leases in `kube-system` every few seconds.
    async fn sample(&self, scope: &Scope, stored: &Stored) -> Result<Option<KeyValue>, Error> {
        if stored.slots.is_empty() {
            return Ok(None);
        }
        let mut found = Vec::new();
        for range in scope.ranges_below(&format!("{LEASES}kube-system/")) {
            let request = ReadRange { range, limit: SAMPLES_MAX, keys_only: false, revision: 0 };
            found.extend(self.etcd.read(request).await?.kvs);
        }
        found.retain(|lease| !stored.slots.contains_key(&lease.key));
        let sample = found.into_iter().max_by_key(|lease| lease.mod_revision).or_else(|| stored.newest.clone());
        self.encryption.unwrap_keys(sample.as_slice()).await;
        Ok(sample)
    }

    fn renewal<'a>(&'a self, sample: Option<&'a KeyValue>) -> Renewal<'a> {
        Renewal { keyring: &self.encryption.keyring, sample, now_ms: now_ms() }
    }
}

/// Commits the changes in as few transactions as possible, and in any order. Returns `false` if one has conflicted with
/// another client's write, so that the caller must read again.
async fn commit_changes(etcd: &Etcd, fence: &[Compare], changes: &[Change]) -> Result<bool, GuardError> {
    Ok(commit_groups(etcd, fence, changes, changes_per_txn(fence, changes)).await?.is_empty())
}

/// Commits independent changes while `fence` is true. A conflict of one does not stop the others, but returns `false`.
pub async fn commit_each(etcd: &Etcd, fence: &[Compare], mut changes: Vec<Change>) -> Result<bool, GuardError> {
    let mut size = changes_per_txn(fence, &changes);
    loop {
        changes = commit_groups(etcd, fence, &changes, size).await?;
        let largest = size.min(changes.len());
        if largest <= 1 {
            return Ok(changes.is_empty());
        }
        size = largest.div_ceil(PARTS_AFTER_CONFLICT);
    }
}

/// Commits groups of `size` changes concurrently. Returns the changes that a conflict in their group has stopped.
async fn commit_groups(
    etcd: &Etcd,
    fence: &[Compare],
    changes: &[Change],
    size: usize,
) -> Result<Vec<Change>, GuardError> {
    let txn = |some: &[Change]| Txn {
        compares: fence.iter().chain(some.iter().flat_map(|change| &change.compares)).cloned().collect(),
        success: some.iter().flat_map(|change| &change.ops).cloned().collect(),
        failure: Vec::new(),
    };
    let mut left = Vec::new();
    for (some, outcome) in write_lanes(etcd, changes.chunks(size).collect(), txn).await {
        match outcome {
            Some(Ok(reply)) if reply.succeeded => {}
            Some(Err(failure)) => return Err(failure.error().clone().into()),
            Some(Ok(_)) | None => left.extend_from_slice(some),
        }
    }
    if !left.is_empty() && !etcd.txn(txn(&[])).await.map_err(|failure| failure.error().clone())?.succeeded {
        return Err(GuardError::Fenced);
    }
    Ok(left)
}

fn changes_per_txn(fence: &[Compare], changes: &[Change]) -> usize {
    let ops = changes.iter().map(|change| change.ops.len().max(change.compares.len())).fold(1, usize::max);
    (TXN_OPS.saturating_sub(fence.len()) / ops).max(1)
}

/// Lists the keys of a cluster's Leases, without the heartbeats of nodes. Also returns a revision from which a watch
/// misses no change.
pub async fn leases(etcd: &Etcd, scope: &Scope) -> Result<(BTreeSet<Bytes>, Revision), Error> {
    let mut keys = BTreeSet::new();
    let mut revision: Option<Revision> = None;
    let mut pages = Scan::keys(etcd, scope.lease_ranges(), PAGE);
    while keys.len() < LISTED_MAX
        && let Some(page) = pages.next().await?
    {
        revision = Some(revision.map_or(page.revision, |oldest| oldest.min(page.revision)));
        keys.extend(page.kvs.iter().map(|lease| Bytes::copy_from_slice(&lease.key)));
    }
    Ok((keys, revision.map_or(0, |oldest| oldest + 1)))
}
