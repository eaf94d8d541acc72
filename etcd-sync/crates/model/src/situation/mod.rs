//! The model of a pair: from its observed state to a named situation and the next actions.
//!
//! Every command, `/readyz` and the monitor take their advice from [`advise`]. A cluster is identified by the side that
//! the configuration gives it, whatever its role is now, and is shown by its name or its endpoint.

mod action;
mod decide;
mod defect;
mod installation;
mod report;
mod state;
#[cfg(test)]
mod tests;
mod wording;

use etcd_sync_core::link::approval::Topic;
use etcd_sync_core::link::side::{Side, Sides};

use crate::command::Command;

pub use self::action::{Action, Choice, Premise, Step, Switched, Task};
pub use self::decide::advise;
pub use self::defect::Defect;
pub use self::installation::Installation;
pub use self::report::{AdviceReport, not_protected};
pub use self::state::{
    ClusterRole, ClusterState, DirectWrites, LastCheck, Obstacle, OpenRun, PairState, Pause, Promoted, Source,
    is_receiving,
};

/// A situation and the options for resolving it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    pub situation: Situation,
    /// The alternatives. There are several if the right one depends on something that only the operator knows.
    pub choices: Vec<Choice>,
    /// Each cluster's recent writes, shown if either could be serving users.
    pub evidence: Sides<Option<DirectWrites>>,
    /// The cluster that the link copies into, if the roles show one.
    pub standby: Option<Side>,
    /// The standby follows the primary, has no defect, and a recent check has found no missing key or different value.
    /// Nothing else may look healthy.
    pub is_protected: bool,
    /// The defect of a standby that follows the primary.
    pub defect: Option<Defect>,
}

impl Advice {
    /// The standby, if it follows the primary.
    pub fn follower(&self) -> Option<Side> {
        let is_following =
            matches!(self.situation, Situation::Replicating | Situation::Unmonitored | Situation::Reversed);
        self.standby.filter(|_| is_following)
    }

    /// Decides whether the pair is protected. The remedy of a defect becomes the first step.
    fn with_protection(self, state: &PairState) -> Advice {
        let Some((side, cluster)) = self.follower().and_then(|side| Some((side, (*state.clusters.get(side))?))) else {
            return self;
        };
        let Some(defect) = cluster.defect else {
            return Advice { is_protected: cluster.last_check == LastCheck::Complete, ..self };
        };
        let steps = [Task::FixDefect(defect).on(side)].into_iter().chain(self.steps().copied()).collect();
        Advice { defect: Some(defect), choices: vec![Choice { premise: None, steps }], ..self }
    }
}

/// The named states of a pair. The table "States" in docs/reference/recovery.md lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Situation {
    /// The standby follows the primary, and a monitor checks it.
    Replicating,
    /// The standby follows the primary, but no recent check is recorded.
    Unmonitored,
    /// The pair is healthy, in the opposite direction to the configuration.
    Reversed,
    /// A first sync or a resync is running, or an approved change is about to start one.
    Copying,
    /// The leader has a backlog and makes no progress.
    Stalled,
    NotStarted,
    /// No synchronizer writes to this standby.
    SynchronizerStopped(Side),
    /// Replication is paused for a cause that needs no approval.
    Paused,
    /// Replication is paused until the operator approves a loss on the standby.
    ApprovalPending(Topic),
    /// The primary does not answer.
    PrimaryDown(Side),
    /// The configured standby does not answer.
    StandbyDown,
    /// A switchover demoted the other cluster, and this one does not answer.
    NewPrimaryDown(Side),
    /// A journaled command is running or was interrupted.
    UnfinishedRun(Option<Command>),
    /// This cluster was promoted, and the other one does not answer.
    Promoted(Side),
    /// This cluster was promoted, and the other one has not become its standby.
    TwoPrimaries(Side),
    /// This cluster was promoted, and its old primary has been replaced, rebuilt or restored since.
    OldPrimaryReplaced(Side),
    /// This cluster is the configured primary and a standby, and its checkpoint names a third cluster.
    OtherSource(Side),
    /// Each cluster is the standby of the other, as after a restore from a backup that is older than a switch.
    TwoStandbys,
    /// The old primary has rejoined on another link only.
    LinkNotRejoined(Side),
    /// The source of the link carries a demotion mark.
    SourceDemoted(Side),
    /// The endpoints do not lead to the clusters that the records name.
    WrongClusters,
    /// The role of this cluster was changed by hand.
    InvalidRole(Side),
}

impl Situation {
    /// The name in reports and in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Situation::Replicating => "replicating",
            Situation::Unmonitored => "unmonitored",
            Situation::Reversed => "reversed",
            Situation::Copying => "copying",
            Situation::Stalled => "stalled",
            Situation::NotStarted => "not-started",
            Situation::SynchronizerStopped(_) => "synchronizer-stopped",
            Situation::Paused => "paused",
            Situation::ApprovalPending(_) => "approval-pending",
            Situation::PrimaryDown(_) => "primary-down",
            Situation::StandbyDown => "standby-down",
            Situation::NewPrimaryDown(_) => "new-primary-down",
            Situation::UnfinishedRun(_) => "unfinished-run",
            Situation::Promoted(_) => "promoted",
            Situation::TwoPrimaries(_) => "two-primaries",
            Situation::OldPrimaryReplaced(_) => "old-primary-replaced",
            Situation::OtherSource(_) => "other-source",
            Situation::TwoStandbys => "two-standbys",
            Situation::LinkNotRejoined(_) => "link-not-rejoined",
            Situation::SourceDemoted(_) => "source-demoted",
            Situation::WrongClusters => "wrong-clusters",
            Situation::InvalidRole(_) => "invalid-role",
        }
    }

    /// Whether changes flow in the configured direction.
    pub fn is_replicating(self) -> bool {
        matches!(self, Situation::Replicating | Situation::Unmonitored)
    }
}

impl Advice {
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.choices.iter().flat_map(|choice| &choice.steps)
    }

    /// Whether to print this advice after `command` was refused.
    pub fn explains_refusal_of(&self, command: &str, obstacle: Obstacle) -> bool {
        match obstacle {
            Obstacle::Unconfirmed => false,
            Obstacle::Roles | Obstacle::OldPrimaryReplaced => true,
            // If the advice recommends the refused command, the problem is in its flags, and the refusal explains that.
            Obstacle::Unspecified | Obstacle::NoUndo => {
                !self.situation.is_replicating() && self.steps().all(|step| step.action.subcommand() != Some(command))
            }
        }
    }
}
