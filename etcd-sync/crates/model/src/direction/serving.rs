//! The cluster on which a restore may write for users.

use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Side;

use super::Purpose;
use super::fixed::without_follow_roles;
use crate::observation::{Clusters, ObservedCluster};

/// The reason why a cluster must not get restored objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotServing {
    #[error("cannot be read")]
    Unreadable,
    #[error("is not known to be the primary, because a checkpoint or a promotion cannot be read")]
    UnreadableRecord,
    #[error("is a standby, and no longer the primary")]
    Standby,
    #[error("was demoted, and is no longer the primary")]
    Demoted,
    #[error("is no longer the primary, because the other cluster has taken over")]
    Superseded,
    #[error("has a role that etcd-sync never writes")]
    UnknownRole,
    #[error("is not this standby's primary")]
    OtherCluster,
}

/// Returns the side of the cluster that serves users, and whether the records allow a write to it.
/// Like `rejoin`, this accepts the configuration from before a switch.
pub fn serving_side(clusters: &Clusters) -> (Side, Result<(), NotServing>) {
    let side = match without_follow_roles(clusters, Purpose::NextStandby) {
        Some(direction) => direction.source(),
        None if clusters.standby.as_ref().is_ok_and(|found| found.role() == Role::Primary) => Side::Standby,
        None => Side::Primary,
    };
    (side, check(clusters.get(side).as_ref().ok(), clusters.get(side.other()).as_ref().ok()))
}

/// Whether a cluster's own role allows writes for users.
pub fn may_serve(role: &Role) -> Result<(), NotServing> {
    match role {
        Role::None | Role::Primary => Ok(()),
        Role::Standby => Err(NotServing::Standby),
        Role::Demoted { .. } => Err(NotServing::Demoted),
        Role::Other(_) => Err(NotServing::UnknownRole),
    }
}

fn check(target: Option<&ObservedCluster>, other: Option<&ObservedCluster>) -> Result<(), NotServing> {
    let target = target.ok_or(NotServing::Unreadable)?;
    may_serve(&target.role())?;
    let Some(other) = other else { return Ok(()) };
    match other.role() {
        Role::Standby if other.problem().is_some() => Err(NotServing::UnreadableRecord),
        Role::Standby if other.has_checkpoint() && !other.follows(target) => Err(NotServing::OtherCluster),
        Role::Primary if target.role() == Role::None => Err(NotServing::Superseded),
        Role::Primary => match target.is_promoted_later(other) {
            Ok(true) => Ok(()),
            Ok(false) => Err(NotServing::Superseded),
            Err(_) => Err(NotServing::UnreadableRecord),
        },
        // The other cluster was demoted in favour of a promoted one.
        Role::Demoted { .. } if target.role() == Role::None => Err(NotServing::OtherCluster),
        _ => Ok(()),
    }
}
