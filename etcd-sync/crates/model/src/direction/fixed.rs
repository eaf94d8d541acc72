//! The direction of a command without `--follow-roles`.
//!
//! Most commands then keep the configured direction. Those that continue after a switch also accept the configuration
//! from before it, so that the operator needs no second file.

use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Direction;

use super::{Purpose, decide};
use crate::observation::{Clusters, ObservedCluster};

/// Returns the direction of a command, or `None` if it depends on a cluster that could not be read.
pub fn without_follow_roles(clusters: &Clusters, purpose: Purpose) -> Option<Direction> {
    let primary = clusters.primary.as_ref().ok();
    let standby = clusters.standby.as_ref().ok();
    let may_reverse = match purpose {
        Purpose::Rejoin { .. } | Purpose::NextStandby => has_replaced(standby?, primary?),
        Purpose::Switchover => !is_switchover_target(standby?) && awaits_switch_back(primary?, standby?),
        Purpose::Link | Purpose::Promotion | Purpose::OpenRun => false,
    };
    Some(if may_reverse { decide(clusters).for_command(purpose) } else { Direction::Configured })
}

/// Whether `cluster` was promoted, and `other` is its old primary or has taken that one's place.
fn has_replaced(cluster: &ObservedCluster, other: &ObservedCluster) -> bool {
    // A standby that began with a first sync replaces nothing. Users may have been switched to it by hand.
    let is_new_standby =
        other.role() == Role::Standby && other.has_checkpoint() && !other.has_rejoined() && !cluster.follows(other);
    // A role alone, as set by hand, does not show that the other cluster has stopped serving.
    let is_recorded = cluster.record.promotion.known().is_some() || other.has_rejoined();
    cluster.role() == Role::Primary && is_recorded && !is_new_standby
}

/// Whether a switchover to `cluster` can start or continue, whatever the state of the other cluster is.
fn is_switchover_target(cluster: &ObservedCluster) -> bool {
    cluster.role() == Role::Standby || cluster.open_run.is_some()
}

/// Whether `cluster` is the standby of `other`, or a switch from `other` to it is not finished.
fn awaits_switch_back(cluster: &ObservedCluster, other: &ObservedCluster) -> bool {
    cluster.follows(other) && (cluster.role() == Role::Standby || cluster.open_run.is_some() && !cluster.is_rejoining())
}
