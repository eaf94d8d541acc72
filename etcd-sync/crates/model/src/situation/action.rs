//! Typed actions. They become command lines and sentences only for display.

use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::PrimaryRevision;

use super::defect::Defect;
use super::state::LastCheck;

/// One option for resolving a situation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choice {
    /// The condition under which this choice applies. `None` if it is the only choice.
    pub premise: Option<Premise>,
    /// The steps, in order. They lead to a healthy pair, or to a situation that is closer to one.
    pub steps: Vec<Step>,
}

/// A fact or an intention that only the operator knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Premise {
    /// Users work on this cluster.
    UsersOn(Side),
    /// This cluster is down for its users too.
    Down(Side),
    /// The cluster that took over from this one is lost.
    SuccessorLost(Side),
    /// This cluster can be brought back, or only the network to it has failed.
    Recoverable(Side),
    /// The change that waits for an approval is intended.
    Intended,
    /// The deletion was a mistake, and this cluster should stay the primary.
    MistakeOn(Side),
    /// This cluster has the data to keep.
    KeepDataOf(Side),
    /// The configuration names a wrong cluster, or swaps the two.
    WrongEndpoints,
    /// This cluster was rebuilt, or restored from a backup.
    Replaced(Side),
    /// This cluster has replaced the standby's recorded primary. Either cluster may have the data to keep.
    PeerReplaced(Side),
    /// The unfinished run should be completed.
    Finish,
    /// The unfinished run should be given up.
    Cancel,
}

/// An action on one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    pub action: Action,
    /// The cluster that the action applies to.
    pub cluster: Side,
}

/// A command with its flags, or a task outside etcd-sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Promotes the standby without its primary.
    Failover {
        /// The primary is reachable, and its newer writes will be lost.
        despite_live_primary: bool,
        /// The standby is in the middle of a resync.
        during_resync: bool,
        /// The monitor's last result, which selects the warning about missing keys.
        last_check: LastCheck,
    },
    /// Promotes the standby as it was at this revision of the primary.
    FailoverTo(PrimaryRevision),
    ResumeFailover,
    ResumeSwitchover,
    /// Makes the old primary the standby.
    Rejoin(Switched),
    /// Reverts a recent promotion.
    Undo,
    /// Makes a demoted cluster the primary again, without the promoted one.
    Reclaim,
    /// Makes a promoted cluster the standby again, and drops its own writes.
    Discard,
    /// Approves a pending change.
    Accept,
    /// Restores the objects whose deletion the brake has stopped, from this standby to its primary.
    RestoreDeleted,
    /// Abandons the unfinished run, or clears the demotion mark of an abandoned one.
    Abandon,
    /// Removes the link's record from a cluster that became a standby by mistake.
    Unlink,
    /// Shows the state of replication into this cluster.
    Status,
    /// Starts a synchronizer that writes to this cluster.
    StartSynchronizer,
    /// Starts a monitor that checks this cluster.
    StartMonitor,
    /// A task without a command.
    Manual(Task),
}

/// How users were switched to the new primary before a rejoin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Switched {
    /// The cluster was promoted.
    ByPromotion,
    /// The cluster was promoted, and its old primary has been replaced since.
    OverReplacedCluster,
    /// One cluster was promoted, and the other was reclaimed afterwards.
    ByReclaim,
    /// Users were switched by hand to a cluster that still has the standby role.
    ByHand,
    /// Users were switched back by hand to a cluster that had rejoined.
    BackByHand,
}

/// A task for the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Task {
    /// Wait for work that is under way.
    Wait,
    /// Recover the cluster or the connection to it.
    Recover,
    /// Stop the cluster's clients or API servers.
    StopWriters,
    /// Stop the cluster's etcd and API servers.
    StopCluster,
    /// Stop the synchronizer that writes to the cluster.
    StopSynchronizer,
    /// Restart the synchronizer that writes to the cluster.
    RestartSynchronizer,
    /// Fix the recorded cause of a pause.
    FixCause,
    /// Remove the defect of a standby that follows its primary.
    FixDefect(Defect),
    /// Correct the endpoints or the link's name.
    CorrectEndpoints,
    /// Correct the endpoints, or give an empty standby a cluster ID of its own.
    SeparateIds,
    /// Use a configuration that names this cluster as the standby.
    SwapEndpoints,
    /// Point the configuration at the cluster that replaced this one as the primary.
    FollowNewPrimary,
    /// Find out who changed the cluster's role, and restore it.
    RestoreRole,
    /// Use the release that wrote the cluster's journal.
    UseNewerRelease,
    /// Back the cluster up, and start it again with an empty etcd.
    Reset,
}

impl Action {
    /// The subcommand of `etcd-sync`, if the action is one.
    pub fn subcommand(self) -> Option<&'static str> {
        match self {
            Action::Failover { .. } | Action::FailoverTo(_) | Action::ResumeFailover => Some("failover"),
            Action::ResumeSwitchover => Some("switchover"),
            Action::Rejoin(_) => Some("rejoin"),
            Action::Undo | Action::Reclaim => Some("undo"),
            Action::Discard => Some("discard"),
            Action::Accept => Some("accept"),
            Action::RestoreDeleted => Some("rewind"),
            Action::Abandon => Some("journal"),
            Action::Unlink => Some("unlink"),
            Action::Status => Some("status"),
            Action::StartSynchronizer => Some("run"),
            Action::StartMonitor | Action::Manual(_) => None,
        }
    }

    /// The name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Action::Abandon => "abandon",
            Action::Reclaim => "reclaim",
            Action::StartSynchronizer => "synchronizer",
            Action::StartMonitor => "monitor",
            _ => self.subcommand().unwrap_or("manual"),
        }
    }

    pub fn on(self, cluster: Side) -> Step {
        Step { action: self, cluster }
    }
}

impl Task {
    pub fn on(self, cluster: Side) -> Step {
        Action::Manual(self).on(cluster)
    }
}

impl Step {
    /// The cluster whose role, record or data the step changes.
    pub fn changes(self) -> Option<Side> {
        match self.action {
            Action::Status | Action::StartMonitor => None,
            Action::RestoreDeleted => Some(self.cluster.other()),
            Action::Manual(task) => matches!(task, Task::RestoreRole | Task::Reset).then_some(self.cluster),
            _ => Some(self.cluster),
        }
    }

    /// The cluster that loses data in this step.
    pub fn discards(self) -> Option<Side> {
        match self.action {
            Action::Failover { .. } | Action::FailoverTo(_) | Action::Reclaim => Some(self.cluster.other()),
            Action::Rejoin(_) | Action::Undo | Action::Discard | Action::Accept | Action::Manual(Task::Reset) => {
                Some(self.cluster)
            }
            _ => None,
        }
    }

    /// Whether the command needs the configuration in the opposite direction. Commands act on the cluster of
    /// `--standby-endpoints`, except for `rejoin` and `undo --reclaim`, which take their direction from the roles.
    pub fn is_reversed(self) -> bool {
        self.cluster == Side::Primary && !matches!(self.action, Action::Rejoin(_) | Action::Reclaim | Action::Manual(_))
    }
}
