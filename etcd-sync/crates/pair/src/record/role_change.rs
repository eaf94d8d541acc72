//! The one fenced commit of a [`RoleChange`].

use common_etcd::{Error, Etcd, WriteError};
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_model::snapshot::ClusterSnapshot;

use super::snapshot::read_snapshot;
use crate::migrate::{RoleError, move_roles};

/// The result of a role change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Committed {
    /// The cluster had the change at this revision.
    Applied(StandbyRevision),
    /// The cluster is no longer as in the snapshot, so nothing was written.
    Outdated,
}

/// Applies `change`, unless the cluster has changed since `decided` was read.
///
/// # Errors
/// The write has failed. If its outcome is unknown, the cluster does not show it yet, or cannot be read.
pub async fn commit(etcd: &Etcd, decided: &ClusterSnapshot, change: &RoleChange) -> Result<Committed, WriteError> {
    let (_, outcome) = etcd.txn_batch(&mut change.leaders(), |leaders| change.txn(decided, leaders)).await;
    match outcome {
        Ok(reply) if reply.succeeded => Ok(Committed::Applied(StandbyRevision(reply.revision))),
        Ok(_) => Ok(Committed::Outdated),
        Err(WriteError::Unknown(error)) => match applied_at(etcd, change).await {
            Ok(Some(revision)) => Ok(Committed::Applied(revision)),
            Ok(None) | Err(_) => Err(WriteError::Unknown(error)),
        },
        Err(failure) => Err(failure),
    }
}

/// Calls [`move_roles`], which must precede a commit. Returns the same facts under the keys that a change compares, or
/// `None` if they have changed since `decided` was read.
pub async fn migrated(
    etcd: &Etcd,
    keys: &StateKeys,
    decided: &ClusterSnapshot,
) -> Result<Option<ClusterSnapshot>, RoleError> {
    if !move_roles(etcd).await? {
        return Ok(Some(decided.clone()));
    }
    let now = read_snapshot(etcd, keys).await?;
    let is_same = now.role() == decided.role()
        && now.checkpoint == decided.checkpoint
        && now.promoted_at() == decided.promoted_at()
        && now.reclaim == decided.reclaim;
    Ok(is_same.then_some(now))
}

/// The revision of the change, if the cluster has all of its marks.
async fn applied_at(etcd: &Etcd, change: &RoleChange) -> Result<Option<StandbyRevision>, Error> {
    let marks = change.marks();
    let reply = etcd.get_all(marks.iter().map(|mark| mark.key().clone())).await?;
    let has_marks = marks.iter().zip(&reply.gets).all(|(mark, found)| match mark {
        Op::Put { value, .. } => found.as_ref().is_some_and(|found| found.value == value),
        Op::Delete { .. } | Op::Get { .. } => found.is_none(),
    });
    let written = reply.gets.iter().flatten().map(|found| found.mod_revision).max();
    Ok(has_marks.then(|| written.unwrap_or(reply.revision)).map(StandbyRevision))
}
