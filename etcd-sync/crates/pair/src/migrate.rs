//! The requests of [`etcd_sync_core::migrate`]: reads and moves the roles of release 14450b8, raises the checkpoint's
//! format, and completes the ledger for a scope that an upgrade has widened.

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::state::{Checkpoint, PROMOTION, ROLE, StateKeys};
use etcd_sync_core::migrate::roles::{RoleConflict, StoredRoles, UnmigratedLink, is_unmigrated, link_role_key};
use etcd_sync_core::scope::Scope;
use tracing::warn;

use crate::cluster::read::{Scan, get_at, link_names};

/// Maximum attempts at a migration, after conflicts or transient errors.
const ATTEMPTS: usize = 5;

/// Keys read at once.
const PAGE: i64 = 1_000;

/// Why the role cannot be used for a write.
#[derive(Debug, thiserror::Error)]
pub enum RoleError {
    /// The operator must decide which role is right.
    #[error(transparent)]
    Conflict(#[from] RoleConflict),
    /// Every attempt to migrate it failed.
    #[error(
        "the role of this cluster could not be migrated, because another client keeps changing it or etcd does not answer: try again"
    )]
    MigrationFailed,
    /// The cluster cannot be read or written.
    #[error(transparent)]
    Etcd(#[from] Error),
}

/// Reads all keys that may hold the role, at a revision (0: the newest).
pub async fn stored_roles(etcd: &Etcd, revision: Revision) -> Result<StoredRoles, Error> {
    let get = |key: &'static [u8]| get_at(etcd, key.into(), revision);
    let (names, mut cluster_role, mut cluster_promotion) =
        tokio::try_join!(link_names(etcd, revision), get(ROLE), get(PROMOTION))?;
    let mut links = Vec::new();
    for name in &names {
        links.extend(read_link(etcd, StateKeys::new(name), revision).await?);
    }
    // Read the cluster's role again, because a migration may have created it while the links were being read.
    if cluster_role.is_none() && revision == 0 && !names.is_empty() {
        (cluster_role, cluster_promotion) = tokio::try_join!(get(ROLE), get(PROMOTION))?;
    }
    Ok(StoredRoles { cluster_role, cluster_promotion, links })
}

/// Moves the roles of all links to the cluster, in one transaction. Returns whether there were any.
///
/// Call it before a write that compares the role. Afterwards, no replica of release 14450b8 can write to the cluster.
pub async fn move_roles(etcd: &Etcd) -> Result<bool, RoleError> {
    for attempt in 0..ATTEMPTS {
        let Some(txn) = stored_roles(etcd, 0).await?.migration()? else { return Ok(attempt > 0) };
        match etcd.txn(txn).await {
            Ok(reply) if reply.succeeded => {
                warn!("migrated the role of this cluster: replicas of the earlier release can no longer write to it");
                return Ok(true);
            }
            Err(failure) if !failure.error().is_transient() => return Err(failure.error().clone().into()),
            // The next read shows the outcome.
            Ok(_) | Err(_) => {}
        }
    }
    Err(RoleError::MigrationFailed)
}

/// Brings the standby's record up to date before a session begins, and so before it sets any guard.
pub async fn prepare_session(standby: &Etcd, fence: &Fence, scope: &Scope) -> Result<(), RoleError> {
    move_roles(standby).await?;
    let checkpoint = Checkpoint::read(standby.get(&fence.keys.checkpoint).await?.0.as_ref());
    if let Some((stored, value)) = checkpoint.entry().zip(checkpoint.raised()) {
        let put = Op::Put { key: stored.key.clone(), value, lease: 0 };
        // If this fails because of the role or the epoch, so does every write of a guard. Whoever else changes
        // the checkpoint changes the role or begins a rewind, and the session refuses both.
        standby.txn(fence.txn(Some(&stored.value), vec![put])).await.map_err(|failure| failure.error().clone())?;
    }
    if checkpoint.known().is_some_and(|checkpoint| scope.is_upgrade_of(&checkpoint.scope)) {
        record_added_keys(standby, fence, scope).await?;
    }
    Ok(())
}

/// Returns `None` if the link has no role of its own.
async fn read_link(etcd: &Etcd, keys: StateKeys, revision: Revision) -> Result<Option<UnmigratedLink>, Error> {
    let get = |key| get_at(etcd, key, revision);
    let Some(role) = get(link_role_key(&keys)).await?.filter(is_unmigrated) else { return Ok(None) };
    let [promotion, contact, current_contact] = UnmigratedLink::other_keys(&keys);
    let others = [get(promotion).await?, get(contact).await?, get(current_contact).await?];
    Ok(Some(UnmigratedLink::new(keys, role, others)))
}

/// Records the standby's keys that an upgrade brings into scope as local. Their revisions would otherwise make them
/// look replicated.
async fn record_added_keys(standby: &Etcd, fence: &Fence, scope: &Scope) -> Result<(), Error> {
    let mut pages = Scan::keys(standby, scope.added_ranges(), PAGE);
    while let Some(page) = pages.next().await? {
        // A key that a rule includes was in scope before.
        let is_added = |kv: &KeyValue| scope.in_scope(&kv.key) && scope.rule_of(&kv.key, None).is_none();
        let added: Vec<_> = page.kvs.into_iter().filter(is_added).collect();
        let put = |kv: &KeyValue| Op::Put { key: fence.keys.local_entry(&kv.key), value: Default::default(), lease: 0 };
        // Failed compares need no handling here, because the session's first transaction then fails too.
        let txn = |some: &[KeyValue]| Txn {
            compares: fence.leads_standby(),
            success: some.iter().map(put).collect(),
            failure: vec![],
        };
        let mut rest = &added[..];
        while !rest.is_empty() {
            standby.txn_batch(&mut rest, txn).await.1.map_err(|failure| failure.error().clone())?;
        }
    }
    Ok(())
}
