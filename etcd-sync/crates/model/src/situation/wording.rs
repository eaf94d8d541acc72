//! The sentences for situations, premises and steps.

use common_text::count;
use etcd_sync_core::link::approval::Topic;
use etcd_sync_core::link::same_id::SAME_ID_REMEDY;
use etcd_sync_core::link::side::{Side, Sides};

use super::action::{Action, Premise, Step, Switched, Task};
use super::installation::Installation;
use super::state::{DirectWrites, LastCheck};
use super::{Advice, Situation};
use crate::command::Command;

impl Situation {
    /// A short remedy for a failed check that this situation causes. `None` if it causes none.
    pub fn remedy(self) -> Option<String> {
        let first = match self {
            Situation::Replicating | Situation::Unmonitored | Situation::UnfinishedRun(_) => return None,
            Situation::NotStarted | Situation::SynchronizerStopped(_) => "start the synchronizer",
            Situation::Copying => "wait until the copy is complete",
            Situation::Stalled => "restart the synchronizer",
            Situation::Paused => "fix the cause of the pause",
            Situation::ApprovalPending(_) => "decide on the pending approval first",
            Situation::PrimaryDown(_) => "recover the primary, or fail over",
            Situation::StandbyDown => "recover the standby, or check --standby-endpoints and its certificates",
            Situation::NewPrimaryDown(_) => "recover the new primary, or reclaim the old one",
            Situation::WrongClusters => "check --primary-endpoints, --standby-endpoints and --link",
            Situation::Reversed
            | Situation::Promoted(_)
            | Situation::TwoPrimaries(_)
            | Situation::OldPrimaryReplaced(_)
            | Situation::OtherSource(_)
            | Situation::TwoStandbys
            | Situation::LinkNotRejoined(_)
            | Situation::SourceDemoted(_)
            | Situation::InvalidRole(_) => "settle the roles of the clusters first",
        };
        Some(format!("{first}. `etcd-sync status` shows the steps"))
    }
}

impl Installation {
    /// The situation in a few words, to follow "Not protected:" unless the pair is.
    pub(super) fn title(&self, advice: &Advice) -> String {
        let name = |side: Side| self.label(side);
        let title = match advice.situation {
            _ if let Some(defect) = advice.defect => defect.title(),
            Situation::Replicating if advice.is_protected => "replicating",
            Situation::Replicating => "the standby lacks keys or values of the primary",
            Situation::Unmonitored => "no recent check is recorded",
            Situation::Reversed if advice.is_protected => "replicating in the other direction",
            Situation::Reversed => "no recent check shows a complete standby",
            Situation::Copying => "the standby is being copied",
            Situation::Stalled => "replication makes no progress",
            Situation::NotStarted => "replication has not started",
            Situation::SynchronizerStopped(_) => "no synchronizer is running",
            Situation::Paused => "replication is paused",
            Situation::ApprovalPending(Topic::Brake) => "the brake has paused replication",
            Situation::ApprovalPending(_) => "replication is paused for an approval",
            Situation::StandbyDown => "the standby does not answer",
            Situation::PrimaryDown(_) => "the primary does not answer",
            Situation::NewPrimaryDown(_) => "the new primary does not answer",
            Situation::UnfinishedRun(_) => "a run is not finished",
            Situation::Promoted(side) | Situation::OldPrimaryReplaced(side) => {
                return format!("{} serves without a standby", name(side));
            }
            Situation::TwoPrimaries(_) => "two primaries",
            Situation::OtherSource(_) => "the standby belongs to another primary",
            Situation::TwoStandbys => "two standbys",
            Situation::LinkNotRejoined(_) => "this pair has not rejoined",
            Situation::SourceDemoted(side) => return format!("{} is demoted", name(side)),
            Situation::WrongClusters => "these clusters are not a pair",
            Situation::InvalidRole(_) => "a role was changed by hand",
        };
        title.to_owned()
    }

    pub(super) fn summary(&self, advice: &Advice) -> String {
        let [primary, standby] = Side::BOTH.map(|side| self.label(side));
        let name = |side: Side| self.label(side);
        match advice.situation {
            _ if let Some((defect, side)) = advice.defect.zip(advice.standby) => {
                let this = name(side);
                let other = name(side.other());
                format!("{this} follows {other}, but {}.", defect.evidence(this))
            }
            Situation::Replicating if advice.is_protected => format!("{standby} follows {primary}."),
            Situation::Replicating => format!(
                "{standby} follows {primary}, but the last check found missed keys or different values. `etcd-sync check \
                 --deep` lists them."
            ),
            Situation::Unmonitored => format!(
                "{standby} follows {primary}, but no monitor has recorded a recent check. A failover could not tell \
                 whether keys are missed."
            ),
            Situation::Reversed => format!(
                "{standby} is the primary, and {primary} is its standby. This configuration names them the other way \
                 round."
            ),
            Situation::Copying => "The standby is being copied, and matches no single revision of the primary.".into(),
            Situation::Stalled => "The synchronizer has changes to apply, but makes no progress.".into(),
            Situation::NotStarted => format!("Pair {} has never synchronized anything into {standby}.", self.link),
            Situation::SynchronizerStopped(side) => {
                format!("{} is the standby, but no synchronizer writes to it.", name(side))
            }
            Situation::Paused => "Replication is paused.".into(),
            Situation::ApprovalPending(topic) => format!("Replication waits for an approval: {}.", cause(topic)),
            Situation::PrimaryDown(side) => format!("The primary, {}, does not answer.", name(side)),
            Situation::StandbyDown => format!("{standby} does not answer, or its record cannot be read."),
            Situation::NewPrimaryDown(side) => format!(
                "A switchover has demoted {}, and the other cluster, {}, does not answer.",
                name(side.other()),
                name(side)
            ),
            Situation::UnfinishedRun(command) => format!("{} is not finished.", run_name(command)),
            Situation::Promoted(side) => format!(
                "{0} was promoted and has no standby. The old primary, {1}, does not answer. If users work on {0}, run \
                 `etcd-sync rejoin` when the old primary is back.",
                name(side),
                name(side.other())
            ),
            Situation::TwoPrimaries(side) => format!(
                "{} was promoted and has no standby. The old primary, {}, is up. Either could be serving users.",
                name(side),
                name(side.other())
            ),
            Situation::OldPrimaryReplaced(side) => format!(
                "{} was promoted and has no standby. The cluster at {} is not its old primary, or it was rebuilt or \
                 restored since.",
                name(side),
                name(side.other())
            ),
            Situation::OtherSource(side) => format!(
                "{} is a standby, and the cluster at {} has another ID than its primary.",
                name(side),
                name(side.other())
            ),
            Situation::TwoStandbys => format!(
                "{primary} and {standby} are each other's standby. One of them may have been restored from a backup \
                 that is older than the last switch."
            ),
            Situation::LinkNotRejoined(side) => {
                format!("{} has become the standby on another pair, but not on pair {}.", name(side), self.link)
            }
            Situation::SourceDemoted(side) => format!("A switch has marked {} as demoted.", name(side)),
            Situation::WrongClusters => {
                format!("{primary} and {standby} are not a primary and its standby on pair {}.", self.link)
            }
            Situation::InvalidRole(side) => {
                format!("The role of {} was changed by hand, and does not match its other records.", name(side))
            }
        }
    }

    pub(super) fn premise(&self, premise: Premise) -> String {
        let name = |side: Side| self.label(side);
        match premise {
            Premise::UsersOn(side) => format!("If users work on {}", name(side)),
            Premise::Down(side) => format!("If {} is down for its users too", name(side)),
            Premise::SuccessorLost(side) => {
                format!("If the cluster that took over from {} is lost for good", name(side))
            }
            Premise::Recoverable(side) => format!("If {} still serves, or can be recovered in time", name(side)),
            Premise::Intended => "If the change is intended".into(),
            Premise::MistakeOn(side) => format!("If it was a mistake, and {} should stay the primary", name(side)),
            Premise::KeepDataOf(side) => format!("If {} has the data to keep, and should take over", name(side)),
            Premise::WrongEndpoints => "If the endpoints are wrong or swapped".into(),
            Premise::Replaced(side) => {
                format!("If {} was rebuilt or restored, and should stay the primary", name(side))
            }
            Premise::PeerReplaced(side) => format!("If {} was its primary, and was rebuilt or restored", name(side)),
            Premise::Finish => "To finish it".into(),
            Premise::Cancel => "To cancel it".into(),
        }
    }

    pub(super) fn instruction(&self, step: Step) -> String {
        let this = self.label(step.cluster);
        let other = self.label(step.cluster.other());
        let text = match step.action {
            Action::Failover { despite_live_primary, during_resync, last_check } => {
                let caveat = match last_check {
                    _ if during_resync => " A resync was running, so keys may be missed.",
                    _ if despite_live_primary => "",
                    LastCheck::Unusable => " There is no recent check, so the command asks how to continue.",
                    LastCheck::KeysMissing => " Keys are missed, so the command first lists the objects at risk.",
                    LastCheck::ValuesDiffer => " Values differ, so the command first lists them.",
                    LastCheck::Complete => "",
                };
                format!("Promote {this}. Writes that only {other} has are lost.{caveat}")
            }
            Action::FailoverTo(_) => {
                format!(
                    "Promote {this} as it was before the deletions. All later writes to {other} are lost, also the \
                     good ones."
                )
            }
            Action::RestoreDeleted => {
                format!("Restore the deleted objects on {other}, from the values on {this}. The brake then releases.")
            }
            Action::ResumeFailover | Action::ResumeSwitchover => {
                format!("Continue the switch to {this}. Add the flags that it was started with.")
            }
            Action::Rejoin(Switched::ByPromotion | Switched::OverReplacedCluster | Switched::ByReclaim) => {
                format!("Make {this} the standby. Data that only {this} has is saved, then DISCARDED.")
            }
            Action::Rejoin(Switched::ByHand | Switched::BackByHand) => format!(
                "Promote {other}, and make {this} the standby. Data that only {this} has is saved, then DISCARDED."
            ),
            Action::Undo => format!(
                "Make {this} the standby again. Changes on {this} since the promotion are saved, then DISCARDED. New \
                 keys stay."
            ),
            Action::Reclaim => format!("Make {this} the primary again. Writes that only {other} has are lost."),
            Action::Discard => {
                format!("Make {this} the standby again. Data that only {this} has is saved, then DISCARDED.")
            }
            Action::Accept => format!(
                "Review and approve it. Data of {this} is DISCARDED. The keys that the review counts are saved first."
            ),
            Action::Abandon => {
                format!("Abandon the run on {this}. A promotion stays; a demotion mark without one is cleared.")
            }
            Action::Unlink => format!("Remove the record of the pair from {this}. Its data stays."),
            Action::Status => "Run the commands for the current direction.".into(),
            Action::StartSynchronizer if self.in_pod => {
                return format!("Start the Deployment etcd-sync in the cluster of {this}, or install the chart there.");
            }
            Action::StartSynchronizer if step.is_reversed() => {
                format!("Start the synchronizer that writes to {this}, in place of the one for the other direction.")
            }
            Action::StartSynchronizer => {
                format!("Start the synchronizer that writes to {this}. It reverts edits made there.")
            }
            Action::StartMonitor if self.in_pod => {
                format!("Start the Deployment etcd-sync-monitor in the cluster of {this}, or read its log.")
            }
            Action::StartMonitor => {
                format!("Start the monitor of {this}. If it is running, wait for its next check, or read its log.")
            }
            Action::Manual(task) => task_text(task, this, other),
        };
        if self.is_remote(step) { format!("{text} Use the console pod in the cluster of {this}.") } else { text }
    }

    /// Describes recent writes. They are only a hint, because controllers and tests write too.
    pub(super) fn evidence(&self, evidence: &Sides<Option<DirectWrites>>) -> Option<String> {
        let describe = |side: Side| {
            let changes = match (*evidence.get(side))? {
                DirectWrites::NONE => "none".to_owned(),
                DirectWrites { changes: 0, .. } => "none recently".to_owned(),
                DirectWrites { changes, is_complete: true } => count(changes, "change"),
                DirectWrites { changes, is_complete: false } => format!("at least {}", count(changes, "change")),
            };
            Some(format!("{changes} on {}", self.label(side)))
        };
        let parts: Vec<String> = Side::BOTH.into_iter().filter_map(describe).collect();
        (!parts.is_empty()).then(|| {
            format!("Writes since replication ended: {}. This does not prove where users work.", parts.join(", "))
        })
    }
}

fn task_text(task: Task, this: &str, other: &str) -> String {
    match task {
        Task::Wait => "Wait, then check the status again.".into(),
        Task::Recover => format!(
            "Recover the etcd at {this}, or the connection to it (endpoints, certificates, network). Then check the \
             status again."
        ),
        Task::StopWriters => format!("Keep the API servers or other clients of {this} from writing to it."),
        Task::StopCluster => format!("Stop the etcd at {this}, and its API servers."),
        Task::StopSynchronizer => format!("Stop the synchronizer that writes to {this}."),
        Task::RestartSynchronizer => {
            format!("Read the leader's log, then restart the synchronizer that writes to {this}.")
        }
        Task::FixDefect(defect) => format!("{}.", defect.remedy(other, this)),
        Task::FixCause => "Fix the reported cause. Replication then resumes by itself.".into(),
        Task::CorrectEndpoints => "Correct --primary-endpoints, --standby-endpoints or --link. If a cluster became a \
                                   standby by mistake, stop its synchronizer and remove its record with `etcd-sync \
                                   unlink`."
            .into(),
        Task::SeparateIds => format!("Both report one cluster ID, so {SAME_ID_REMEDY}."),
        Task::SwapEndpoints => format!(
            "Swap the primary-* and standby-* settings, so that {this} is configured as the standby of {other}. \
             Restart the synchronizer and the monitor with them, then check the status again."
        ),
        Task::FollowNewPrimary => format!(
            "Set --primary-endpoints to the cluster that took over from {this}. If you are switching to this standby \
             by hand, continue with the promotion."
        ),
        Task::RestoreRole => format!(
            "Find out who changed /etcd-sync/role on {this}. To complete a promotion, see \"Promotion by hand\" in \
             docs/manual-steps.md. Otherwise, restore the earlier value."
        ),
        Task::UseNewerRelease => {
            "Use the release that started the run. `etcd-sync journal --abandon` explains why this one cannot.".into()
        }
        Task::Reset => format!(
            "Save a snapshot of {this} with etcdctl, then restart it with an empty etcd. All its data is DISCARDED."
        ),
    }
}

fn cause(topic: Topic) -> &'static str {
    match topic {
        Topic::OtherPrimary => "the primary is not the recorded cluster",
        Topic::OtherHistory => "the primary may have been restored from a backup",
        Topic::StandbyRestored => "the standby was restored from a backup",
        Topic::EmptyPrimary => "the primary has little or no data",
        Topic::Deletions => "a copy would delete or replace data of the standby that may be needed",
        Topic::Unproved => "a copy would delete or replace much of the standby's data",
        Topic::Brake => "the brake has stopped a mass deletion",
    }
}

fn run_name(command: Option<Command>) -> &'static str {
    match command {
        Some(Command::Switchover) => "A switchover",
        Some(Command::Failover) => "A failover",
        Some(Command::Rejoin) => "A rejoin",
        Some(Command::Discard) => "The discarding of a promotion",
        Some(Command::Undo) => "An undo",
        None => "A run whose journal entry cannot be read",
    }
}
