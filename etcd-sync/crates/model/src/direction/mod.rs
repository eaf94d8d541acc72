//! The direction of a link, decided from the records of both clusters. No command decides it elsewhere.
//!
//! Sides are named as in the configuration, unless a comment says otherwise. A link keeps its direction through a
//! promotion, and reverses when `rejoin` makes the old primary the standby.

mod fixed;
mod serving;
#[cfg(test)]
mod tests;
mod text;

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::same_id::SameId;
use etcd_sync_core::link::side::{Direction, Side, Sides};
use etcd_sync_core::link::state::{BadRecord, Checkpoint, Phase};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

use crate::snapshot::ClusterSnapshot;

pub use self::fixed::without_follow_roles;
pub use self::serving::{NotServing, may_serve, serving_side};

/// One cluster, and the link's record in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterRecord {
    pub id: ClusterId,
    pub role: Role,
    /// The source cluster and revision in the last checkpoint, which survives a promotion.
    pub checkpoint: Option<CheckpointSource>,
    pub promotion: Option<PromotedAt>,
    /// The unfinished run in the cluster's journal.
    pub open_run: Option<OpenRun>,
    /// The cluster is a standby, and a `rejoin` or `discard` made it one.
    pub has_rejoined: bool,
    /// The reason why the stored checkpoint or promotion is missing here, although it exists.
    pub unreadable: Option<BadRecord>,
}

impl ClusterRecord {
    /// Summarizes a snapshot. The kind of its open run is in the journal, so the caller adds it.
    pub fn of(id: ClusterId, snapshot: &ClusterSnapshot) -> ClusterRecord {
        let promotion = snapshot.promotion.known().zip(snapshot.promoted_at());
        let promotion = promotion.map(|(promotion, revision)| PromotedAt { revision, at_ms: promotion.at_ms });
        ClusterRecord {
            has_rejoined: snapshot.role() == Role::Standby && snapshot.rejoin.exists(),
            unreadable: snapshot.checkpoint.problem().or(snapshot.promotion.problem()),
            ..ClusterRecord::new(id, snapshot.role(), snapshot.checkpoint.known().as_ref(), promotion)
        }
    }

    /// Builds the record of a cluster without an open run or a rejoin.
    pub fn new(
        id: ClusterId,
        role: Role,
        checkpoint: Option<&Checkpoint>,
        promotion: Option<PromotedAt>,
    ) -> ClusterRecord {
        let checkpoint = checkpoint.map(|last| CheckpointSource {
            id: last.primary,
            revision: last.revision,
            is_complete: last.phase == Phase::Streaming,
        });
        ClusterRecord { id, role, checkpoint, promotion, open_run: None, has_rejoined: false, unreadable: None }
    }

    /// Whether the link has ever copied into this cluster. An unreadable record counts as a checkpoint.
    pub fn has_checkpoint(&self) -> bool {
        self.checkpoint.is_some() || self.unreadable.is_some()
    }
}

/// The cluster that a checkpoint names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckpointSource {
    pub id: ClusterId,
    /// The last revision of that cluster that was applied.
    pub revision: PrimaryRevision,
    /// No first sync or resync is in progress.
    pub is_complete: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PromotedAt {
    /// The revision of the promoted cluster.
    pub revision: StandbyRevision,
    /// By the clock of the host that ran the command.
    pub at_ms: UnixMs,
}

/// The kind of an unfinished run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenRun {
    /// `rejoin` or `discard`, which run an embedded synchronizer.
    Copy,
    Other,
}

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

/// Decides the direction and stage of a link. An unreachable cluster is `None`.
pub fn decide(clusters: &Sides<Option<ClusterRecord>>) -> Roles {
    let direction = direction(clusters.primary.as_ref(), clusters.standby.as_ref());
    let source = clusters.get(direction.source()).as_ref();
    let target = clusters.get(direction.target()).as_ref();
    let has_run = |cluster: Option<&ClusterRecord>| cluster.is_some_and(|cluster| cluster.open_run.is_some());
    let is_stranded = |side: &Side| {
        let is_demoted = clusters.get(*side).as_ref().is_some_and(|found| matches!(found.role, Role::Demoted { .. }));
        is_demoted && clusters.get(side.other()).is_none()
    };
    Roles {
        direction,
        stranded: Side::BOTH.into_iter().find(is_stranded),
        target_is_complete: target.and_then(|target| target.checkpoint.as_ref()).is_some_and(|last| last.is_complete),
        stage: stage(direction, source, target),
        reachable: Sides { primary: clusters.primary.is_some(), standby: clusters.standby.is_some() },
        source_was_promoted: source.is_some_and(|source| source.role == Role::Primary),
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

fn direction(primary: Option<&ClusterRecord>, standby: Option<&ClusterRecord>) -> Direction {
    let reversed = match (primary, standby) {
        (Some(primary), Some(standby)) if primary.id == standby.id => false,
        (Some(primary), Some(standby)) => match (&primary.role, &standby.role) {
            (_, Role::Standby) => awaits_rejoin(standby, primary),
            (Role::Standby, _) => !awaits_rejoin(primary, standby),
            // Commands that depend on an unknown order fail when they read it.
            (Role::Primary, Role::Primary) => is_promoted_later(primary, standby) == Ok(true),
            (_, Role::Primary) => false,
            (_, Role::Demoted { .. }) => true,
            _ => is_promoted_on_link(primary),
        },
        (Some(primary), None) => primary.role == Role::Standby || is_promoted_on_link(primary),
        (None, Some(standby)) => matches!(standby.role, Role::Demoted { .. }),
        (None, None) => false,
    };
    if reversed { Direction::Reversed } else { Direction::Configured }
}

fn stage(direction: Direction, source: Option<&ClusterRecord>, target: Option<&ClusterRecord>) -> Stage {
    let Some(target) = target else { return Stage::Unknown };
    let is_configured = direction == Direction::Configured;
    match (&target.role, source) {
        (_, Some(source)) if source.id == target.id => Stage::SameId(SameId(source.id)),
        (Role::Standby, Some(source)) if source.role == Role::Standby => Stage::Invalid,
        (Role::Standby, _) if target.open_run == Some(OpenRun::Copy) => Stage::Rejoining,
        (Role::Standby, None) => Stage::SourceUnreachable,
        // In the configured direction, a source that differs from the checkpoint still counts as replicating, because
        // the synchronizer asks for an approval in that case.
        (Role::Standby, Some(source)) if is_configured || follows(target, source) => Stage::Replicating,
        (Role::Standby, Some(_)) => Stage::OtherSource,
        (Role::Primary, Some(source)) if matches!(source.role, Role::None | Role::Primary) => Stage::TwoPrimaries,
        (Role::Primary, _) => Stage::Promoted,
        (Role::None, None) => Stage::Unknown,
        (Role::None, Some(_)) if is_configured => Stage::Replicating,
        (Role::None | Role::Demoted { .. } | Role::Other(_), _) => Stage::Invalid,
    }
}

fn follows(cluster: &ClusterRecord, other: &ClusterRecord) -> bool {
    cluster.checkpoint.as_ref().is_some_and(|followed| followed.id == other.id)
}

fn is_promoted_on_link(cluster: &ClusterRecord) -> bool {
    cluster.role == Role::Primary && cluster.has_checkpoint()
}

/// Whether another link has made `old` a standby of `promoted`, and this link has not rejoined yet.
fn awaits_rejoin(old: &ClusterRecord, promoted: &ClusterRecord) -> bool {
    !old.has_checkpoint() && promoted.role == Role::Primary && follows(promoted, old)
}

/// Whether `cluster` was promoted later than `other`. That is the case if its checkpoint has reached the revision of
/// the other's promotion. Timestamps are compared only if the revisions are inconclusive, as after a restore.
///
/// # Errors
/// A checkpoint or a promotion is unreadable.
pub fn is_promoted_later(cluster: &ClusterRecord, other: &ClusterRecord) -> Result<bool, BadRecord> {
    if let Some(problem) = cluster.unreadable.as_ref().or(other.unreadable.as_ref()) {
        return Err(problem.clone());
    }
    let rank = |cluster: &ClusterRecord, other: &ClusterRecord| {
        let revisions = cluster.checkpoint.as_ref().zip(other.promotion);
        let has_copied =
            revisions.is_some_and(|(followed, promoted)| followed.revision >= promoted.revision.reversed());
        let follows = follows(cluster, other);
        (cluster.checkpoint.is_some(), follows && has_copied, cluster.promotion.map(|promoted| promoted.at_ms), follows)
    };
    Ok(rank(cluster, other) > rank(other, cluster))
}
