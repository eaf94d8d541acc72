//! The observed state of a pair.

use common_text::UnixMs;
use etcd_sync_core::link::approval::Topic;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::state::{Phase, PrimaryContact};
use etcd_sync_core::revision::PrimaryRevision;

use super::defect::Defect;
use crate::command::Command;

/// The maximum age of a contact that counts as current. A leader records one every few seconds.
const CONTACT_AGE_MAX_MS: u64 = 30_000;

/// Everything that advice depends on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PairState {
    /// Both clusters, by their side in the configuration. `None`: the cluster does not answer.
    pub clusters: Sides<Option<ClusterState>>,
    /// Both sets of endpoints point to the same cluster.
    pub is_one_cluster: bool,
}

/// One cluster, and the link's record in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClusterState {
    /// Whether this cluster is the configured primary, and `--follow-roles` has put it on the standby's side.
    pub is_swapped: bool,
    pub role: ClusterRole,
    /// The checkpoint's source cluster and phase, if there is a checkpoint.
    pub checkpoint: Option<(Source, Phase)>,
    pub open_run: Option<OpenRun>,
    /// The reason why replication into this cluster is paused.
    pub pause: Option<Pause>,
    /// The primary's revision before the deletions that passed the brake, if the standby can be rewound to it.
    pub before_deletions: Option<PrimaryRevision>,
    /// A synchronizer is a candidate in the link's leader election.
    pub has_synchronizer: bool,
    /// The synchronizer has a backlog and makes no progress.
    pub is_stalled: bool,
    /// The most urgent defect. It counts only while the cluster follows its primary.
    pub defect: Option<Defect>,
    /// The cluster has rejoined, and no synchronizer has written to it since.
    pub has_just_rejoined: bool,
    /// `undo --reclaim` on the other cluster has overridden this cluster's promotion, or its unfinished switchover.
    pub is_overridden: bool,
    /// The monitor's last result, as stored in this cluster.
    pub last_check: LastCheck,
    /// Writes that the other cluster lacks. `None`: they were not counted.
    pub direct_writes: Option<DirectWrites>,
}

/// The role of a cluster, with the details that matter for advice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClusterRole {
    /// The cluster has never been a standby.
    #[default]
    None,
    Standby,
    /// The cluster was promoted. `None` if the promotion record is missing.
    Primary(Option<Promoted>),
    /// A switchover demoted the cluster.
    Demoted {
        /// The switchover was abandoned before its promotion.
        is_abandoned: bool,
    },
    /// `undo --reclaim` made the cluster the primary again, and it has never been promoted.
    Reclaimed,
    /// A role value that etcd-sync never writes.
    Unknown,
}

/// A recorded promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Promoted {
    /// Orders two promotions: the later one has the higher number.
    pub order: u8,
    /// The history since the promotion is not compacted and there is no other link, as `undo` requires.
    pub can_undo: bool,
}

/// The cluster that a checkpoint names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The other cluster of the pair. This is assumed while that cluster does not answer.
    Peer,
    /// A cluster with the other one's ID, which was rebuilt or restored since. Known only for a promoted cluster.
    Replaced,
    /// A third cluster.
    Other,
}

/// A fact that a command's refusal has revealed, and that a quick observation of the pair cannot show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// No additional fact. The refusal may be about the command's own flags.
    Unspecified,
    /// The operator did not confirm the plan.
    Unconfirmed,
    /// The command conflicts with the roles or with an unfinished run.
    Roles,
    /// The promotion cannot be undone.
    NoUndo,
    /// The old primary has lost its data.
    OldPrimaryReplaced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenRun {
    /// `None` if the run's journal entry is missing, or a newer release wrote it.
    pub command: Option<Command>,
    /// Whether a process is executing the run now.
    pub is_executing: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pause {
    /// Replication waits for an approval.
    Approval(Topic),
    /// The approval was given, and the leader has not acted on it yet.
    Approved,
    /// The pause ends when its cause is fixed.
    Other,
}

/// The monitor's last recorded result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LastCheck {
    /// There is no result, or it is too old or incomplete for a failover.
    #[default]
    Unusable,
    /// Keys were missing on the standby.
    KeysMissing,
    /// No key was missing, but values were known to differ.
    ValuesDiffer,
    /// No key was missing.
    Complete,
}

/// Changes to synchronized keys that clients made directly on one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectWrites {
    pub changes: u64,
    /// All changes were counted. Otherwise, only the most recent ones were.
    pub is_complete: bool,
}

impl DirectWrites {
    /// The cluster has certainly accepted no write.
    pub const NONE: DirectWrites = DirectWrites { changes: 0, is_complete: true };
}

impl PairState {
    /// Whether the configured standby is the primary now: it was promoted, or the other cluster follows it.
    pub fn is_reversed(&self) -> bool {
        let follows_peer = |cluster: ClusterState| {
            let names_peer = matches!(cluster.checkpoint, Some((Source::Peer, _)));
            cluster.role == ClusterRole::Standby && names_peer && cluster.has_synchronizer
        };
        match self.clusters.standby.map(|cluster| cluster.role) {
            Some(ClusterRole::Primary(_) | ClusterRole::Reclaimed) => true,
            Some(ClusterRole::Standby) | None => false,
            Some(_) => self.clusters.primary.is_some_and(follows_peer),
        }
    }

    /// The only cluster that is known to have the role of a standby.
    pub fn standby(&self) -> Option<Side> {
        let is_standby = |side: &Side| self.clusters.get(*side).is_some_and(|one| one.role == ClusterRole::Standby);
        Side::BOTH.into_iter().find(is_standby).filter(|side| !is_standby(&side.other()))
    }

    /// Updates the state with the fact that a refusal has revealed.
    pub fn with_obstacle(mut self, obstacle: Obstacle) -> PairState {
        for cluster in [&mut self.clusters.primary, &mut self.clusters.standby].into_iter().flatten() {
            let ClusterRole::Primary(Some(promoted)) = &mut cluster.role else { continue };
            match (obstacle, &mut cluster.checkpoint) {
                (Obstacle::NoUndo, _) => promoted.can_undo = false,
                (Obstacle::OldPrimaryReplaced, Some((source @ Source::Peer, _))) => *source = Source::Replaced,
                _ => {}
            }
        }
        self
    }
}

/// Whether a synchronizer is running and has had recent contact with the primary.
pub fn is_receiving(contact: Option<&PrimaryContact>, runs: bool, now_ms: UnixMs) -> bool {
    contact.is_some_and(|contact| runs && now_ms.abs_diff(contact.at_ms) < CONTACT_AGE_MAX_MS)
}
