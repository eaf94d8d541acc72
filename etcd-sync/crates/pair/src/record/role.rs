//! Reads a cluster's role, including the per-link roles of an earlier release, and migrates those.

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyRange, Revision, prefix_end, printable, successor};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{PROMOTION, ROLE, StateKeys};
use etcd_sync_core::scope::STATE_ROOT;
use tracing::warn;

use crate::cluster::read::get_at;
use crate::compat::roles::{RoleConflict, StoredRoles, UnmigratedLink, link_role_key};
use crate::pair::Pair;

/// Maximum attempts at a migration, after conflicts or transient errors.
const ATTEMPTS: usize = 5;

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

/// Reads the role in effect.
pub async fn role(etcd: &Etcd) -> Result<Role, Error> {
    Ok(Role::of_key(stored_roles(etcd, 0).await?.role()))
}

/// The role of the configured primary, if it was demoted in favour of another standby or is a standby itself. A
/// demotion by a switchover to this standby, whose run is in this standby's journal, gives `None`.
pub async fn former_primary(Pair { primary, standby, .. }: &Pair) -> Result<Option<Role>, Error> {
    let role = role(primary).await?;
    let Role::Demoted { token } = &role else { return Ok((role == Role::Standby).then_some(role)) };
    for name in link_names(standby, 0).await? {
        if standby.get(&StateKeys::new(&name).journal_entry(token)).await?.0.is_some() {
            return Ok(None);
        }
    }
    Ok(Some(role))
}

/// Reads all keys that may hold the role, at a revision (0: the newest).
pub async fn stored_roles(etcd: &Etcd, revision: Revision) -> Result<StoredRoles, Error> {
    let get = |key: &'static [u8]| get_at(etcd, key.into(), revision);
    let (names, mut cluster_role, mut cluster_promotion) =
        tokio::try_join!(link_names(etcd, revision), get(ROLE), get(PROMOTION))?;
    let mut links = Vec::new();
    for name in &names {
        links.extend(UnmigratedLink::read(etcd, StateKeys::new(name), revision).await?);
    }
    // Read the cluster's role again, because a migration may have created it while the links were being read.
    if cluster_role.is_none() && revision == 0 && !names.is_empty() {
        (cluster_role, cluster_promotion) = tokio::try_join!(get(ROLE), get(PROMOTION))?;
    }
    Ok(StoredRoles { cluster_role, cluster_promotion, links })
}

/// Moves the roles of all links to the cluster, in one transaction. Returns whether there were any.
///
/// Afterwards, no replica of the earlier release can write. Call it only on the replication target, never on the
/// primary.
pub async fn migrate(etcd: &Etcd) -> Result<bool, RoleError> {
    for attempt in 0..ATTEMPTS {
        let Some(txn) = stored_roles(etcd, 0).await?.migration()? else { return Ok(attempt > 0) };
        match etcd.txn(txn).await {
            Ok(reply) if reply.succeeded => {
                warn!(
                    "migrated the role of this cluster: replicas of the earlier release can no longer write to it (docs/upgrades.md)"
                );
                return Ok(true);
            }
            Err(failure) if !failure.error().is_transient() => return Err(failure.error().clone().into()),
            // The next read shows the outcome.
            Ok(_) | Err(_) => {}
        }
    }
    Err(RoleError::MigrationFailed)
}

/// The state keys for a command that writes without changing the role. Before the migration, they name the per-link
/// role key, so that a running replica of the earlier release is not stopped.
///
/// # Errors
/// The roles contradict each other, or the cluster cannot be read.
pub async fn keys_for_writes(etcd: &Etcd, keys: &StateKeys) -> Result<StateKeys, RoleError> {
    let stored = stored_roles(etcd, 0).await?;
    if let Some(conflict) = stored.conflict() {
        return Err(conflict.into());
    }
    let role = match (&stored.cluster_role, stored.role()) {
        (None, Some(role)) if Role::of_key(Some(role)) == Role::Standby => link_role_key(keys),
        (None, Some(role)) => role.key.clone(),
        (Some(_), _) | (None, None) => keys.role.clone(),
    };
    Ok(StateKeys { role, ..keys.clone() })
}

/// The names of all links that have keys in a cluster, at a revision (0: the newest). Takes one read for each, whatever its size.
pub async fn link_names(etcd: &Etcd, revision: Revision) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    let mut range = KeyRange::prefix(STATE_ROOT);
    while let Some(first) =
        etcd.read(ReadRange { range: range.clone(), limit: 1, keys_only: true, revision }).await?.kvs.pop()
    {
        let relative_key = &first.key[STATE_ROOT.len()..];
        range = match relative_key.iter().position(|&byte| byte == b'/') {
            Some(slash) => {
                names.push(printable(&relative_key[..slash]));
                range.from(prefix_end(&first.key[..=STATE_ROOT.len() + slash]))
            }
            // A key without a second slash belongs to the cluster.
            None => range.from(successor(&first.key)),
        };
    }
    Ok(names)
}
