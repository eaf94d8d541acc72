//! The direction of a link, decided from the records of both clusters. No command decides it elsewhere.
//!
//! Sides are named as in the configuration, unless a comment says otherwise. A link keeps its direction through a
//! promotion, and reverses when `rejoin` makes the old primary the standby.

mod fixed;
mod serving;
#[cfg(test)]
mod tests;
mod text;

use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::same_id::SameId;
use etcd_sync_core::link::side::{Direction, Side, Sides};

use crate::observation::{Clusters, ObservedCluster};

pub use self::fixed::without_follow_roles;
pub use self::serving::{NotServing, may_serve, serving_side};

/// The stage of a link in its direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The target is the standby of the source, or the pair is new.
    Replicating,
    /// The target is a standby, and the source does not answer.
    SourceUnreachable,
    /// An unfinished `rejoin` or `discard` has made the target a standby.
    Rejoining,
    /// The target was promoted. The source is demoted, does not answer, or has not rejoined on this link.
    Promoted,
    /// The target was promoted, and the source is neither demoted nor a standby.
    TwoPrimaries,
    /// The target is a standby, but its checkpoint does not name the source.
    OtherSource,
    /// Both sides report one cluster ID.
    SameId(SameId),
    /// No command produces this combination of roles.
    Invalid,
    /// The direction cannot be determined from the reachable clusters.
    Unknown,
}

/// The target of a command, which selects its direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The command acts on the standby, or continues or reverts a promotion that no rejoin has followed.
    Link,
    /// The command acts on the cluster that was promoted last, even after a rejoin.
    Promotion,
    /// The command acts on the current or next standby.
    NextStandby,
    /// The command is `rejoin`. `switched_back` means that users were moved to the standby by hand.
    Rejoin { switched_back: bool },
    /// The command is `switchover`.
    Switchover,
    /// The command acts on the unfinished run.
    OpenRun,
}

/// The direction and stage of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles {
    pub direction: Direction,
    pub stage: Stage,
    reachable: Sides<bool>,
    /// The demoted cluster, if the other one does not answer.
    pub stranded: Option<Side>,
    source_was_promoted: bool,
    target_is_complete: bool,
    only_source_has_run: bool,
}

/// Decides the direction and stage of a link.
pub fn decide(clusters: &Clusters) -> Roles {
    let read = |side: Side| clusters.get(side).as_ref().ok();
    let direction = direction(read(Side::Primary), read(Side::Standby));
    let source = read(direction.source());
    let target = read(direction.target());
    let has_run = |cluster: Option<&ObservedCluster>| cluster.is_some_and(|cluster| cluster.open_run.is_some());
    let is_stranded = |side: &Side| {
        let is_demoted = read(*side).is_some_and(|found| matches!(found.role(), Role::Demoted { .. }));
        is_demoted && read(side.other()).is_none()
    };
    Roles {
        direction,
        stranded: Side::BOTH.into_iter().find(is_stranded),
        target_is_complete: target.is_some_and(|target| target.record.streaming().is_some()),
        stage: stage(direction, source, target),
        reachable: Sides { primary: clusters.primary.is_ok(), standby: clusters.standby.is_ok() },
        source_was_promoted: source.is_some_and(|source| source.role() == Role::Primary),
        only_source_has_run: has_run(source) && !has_run(target),
    }
}

impl Roles {
    /// Returns the direction in which a synchronizer may run, or `None` if it must wait. `current` is its present
    /// direction.
    pub fn for_synchronizer(&self, current: Option<Direction>) -> Option<Direction> {
        match self.stage {
            _ if current.is_some_and(|current| self.is_standby_outage(current)) => current,
            Stage::Replicating => Some(self.direction),
            // A reversed link may start only after the source's cluster ID was checked against the checkpoint.
            Stage::SourceUnreachable => current
                .filter(|current| *current == self.direction)
                .or((self.direction == Direction::Configured).then_some(Direction::Configured)),
            _ => None,
        }
    }

    /// The direction for a monitor that compares in the direction `current`.
    pub fn for_monitor(&self, current: Direction) -> Direction {
        // Reverse the monitor only after the rejoin's copy, so that its first check succeeds.
        let keeps_direction = self.is_standby_outage(current) || self.stage == Stage::Rejoining;
        if keeps_direction { current } else { self.direction }
    }

    /// The direction for a command.
    pub fn for_command(&self, purpose: Purpose) -> Direction {
        let is_promoted = matches!(self.stage, Stage::Promoted | Stage::TwoPrimaries);
        let reverses = match purpose {
            Purpose::Link | Purpose::Switchover => false,
            Purpose::Promotion => !is_promoted && self.source_was_promoted,
            Purpose::NextStandby => is_promoted,
            // After a switch by hand, the cluster that serves users still has the role of a standby.
            Purpose::Rejoin { switched_back } => {
                let may_serve_users = !self.source_was_promoted || (switched_back && self.target_is_complete);
                is_promoted || (self.stage == Stage::Replicating && may_serve_users)
            }
            Purpose::OpenRun => self.only_source_has_run,
        };
        if reverses { self.direction.opposite() } else { self.direction }
    }

    /// Whether the standby of `current` does not answer, and the other cluster has not become a standby.
    fn is_standby_outage(&self, current: Direction) -> bool {
        !self.reachable.get(current.target()) && matches!(self.stage, Stage::Promoted | Stage::Unknown | Stage::Invalid)
    }
}

fn direction(primary: Option<&ObservedCluster>, standby: Option<&ObservedCluster>) -> Direction {
    let reversed = match (primary, standby) {
        (Some(primary), Some(standby)) if primary.id == standby.id => false,
        (Some(primary), Some(standby)) => match (primary.role(), standby.role()) {
            (_, Role::Standby) => awaits_rejoin(standby, primary),
            (Role::Standby, _) => !awaits_rejoin(primary, standby),
            // Commands that depend on an unknown order fail when they read it.
            (Role::Primary, Role::Primary) => primary.is_promoted_later(standby) == Ok(true),
            (_, Role::Primary) => false,
            (_, Role::Demoted { .. }) => true,
            _ => is_promoted_on_link(primary),
        },
        (Some(primary), None) => primary.role() == Role::Standby || is_promoted_on_link(primary),
        (None, Some(standby)) => matches!(standby.role(), Role::Demoted { .. }),
        (None, None) => false,
    };
    if reversed { Direction::Reversed } else { Direction::Configured }
}

fn stage(direction: Direction, source: Option<&ObservedCluster>, target: Option<&ObservedCluster>) -> Stage {
    let Some(target) = target else { return Stage::Unknown };
    let is_configured = direction == Direction::Configured;
    match (target.role(), source) {
        (_, Some(source)) if source.id == target.id => Stage::SameId(SameId(source.id)),
        (Role::Standby, Some(source)) if source.role() == Role::Standby => Stage::Invalid,
        (Role::Standby, _) if target.is_rejoining() => Stage::Rejoining,
        (Role::Standby, None) => Stage::SourceUnreachable,
        // In the configured direction, a source that differs from the checkpoint still counts as replicating, because
        // the synchronizer asks for an approval in that case.
        (Role::Standby, Some(source)) if is_configured || target.follows(source) => Stage::Replicating,
        (Role::Standby, Some(_)) => Stage::OtherSource,
        (Role::Primary, Some(source)) if matches!(source.role(), Role::None | Role::Primary) => Stage::TwoPrimaries,
        (Role::Primary, _) => Stage::Promoted,
        (Role::None, None) => Stage::Unknown,
        (Role::None, Some(_)) if is_configured => Stage::Replicating,
        (Role::None | Role::Demoted { .. } | Role::Other(_), _) => Stage::Invalid,
    }
}

fn is_promoted_on_link(cluster: &ObservedCluster) -> bool {
    cluster.role() == Role::Primary && cluster.has_checkpoint()
}

/// Whether another link has made `old` a standby of `promoted`, and this link has not rejoined yet.
fn awaits_rejoin(old: &ObservedCluster, promoted: &ObservedCluster) -> bool {
    !old.has_checkpoint() && promoted.role() == Role::Primary && promoted.follows(old)
}
