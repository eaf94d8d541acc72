//! Plans a discard. The *discarded* cluster is the promoted one, and the *kept* cluster is the original primary.

mod role;
mod tally;
mod text;

use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::journal::redact::redacted_command;
use etcd_sync_model::journal::{Action, Command, PlannedStep, Run, SkipReason, State, Step};
use etcd_sync_model::situation::Obstacle;

use super::flags::DiscardArgs;
use crate::output::task::ManualTask;
use crate::output::text::paragraph;
use crate::output::{Decision, Next, Question, Stop, palette, to_json};
use crate::switch::plan::run_report;
use crate::switch::rejoin::plan::{
    Cluster, Clusters, Divergence, StartingPoint, check_kept, planned_steps, start_of_discard,
};
use crate::switch::rejoin::{Changes, PairState, Report};

pub use self::role::{SavedLink, return_to_waiting};
pub use self::tally::Tally;

/// The state on which a discard decides.
pub struct DiscardFacts {
    pub state: PairState,
    pub tally: Tally,
    /// The unfinished runs of other commands, which will be abandoned.
    pub abandoned_runs: Vec<(String, Command)>,
    /// The cluster's other links whose differing values are not saved yet.
    pub other_links: Vec<String>,
}

/// The reason why `--cluster` selects no cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameRefusal {
    #[error("both sides are the same etcd cluster (ID {cluster}). Check --primary-endpoints and --standby-endpoints")]
    SameCluster { cluster: ClusterId },
    #[error(
        "name the cluster to discard with --cluster, because after a real failover this command would drop the \
         production data"
    )]
    NotNamed,
    #[error(
        "--cluster {name} does not identify exactly one cluster of this pair. Pass an endpoint or the ID of {} or {}",
        clusters[0], clusters[1]
    )]
    UnknownName { name: String, clusters: [String; 2] },
}

impl NameRefusal {
    /// Classifies the refusal, to select the advice that follows it.
    pub fn obstacle(&self) -> Obstacle {
        if matches!(self, NameRefusal::SameCluster { .. }) { Obstacle::Unspecified } else { Obstacle::Roles }
    }
}

/// Finds the configured cluster that `--cluster` names. Fails unless exactly one matches.
pub fn select(name: Option<&str>, clusters: Sides<&Cluster>) -> Result<Side, NameRefusal> {
    let Sides { primary, standby } = clusters;
    if primary.id == standby.id {
        return Err(NameRefusal::SameCluster { cluster: primary.id });
    }
    let name = name.ok_or(NameRefusal::NotNamed)?;
    let describe = |cluster: &Cluster| format!("{} (ID {})", cluster.endpoints.join(", "), cluster.id);
    match (primary.is_named(name), standby.is_named(name)) {
        (true, false) => Ok(Side::Primary),
        (false, true) => Ok(Side::Standby),
        _ => Err(NameRefusal::UnknownName { name: name.to_owned(), clusters: [primary, standby].map(describe) }),
    }
}

impl DiscardFacts {
    pub fn decide(&self, args: &DiscardArgs) -> Decision<Report> {
        let state = &self.state;
        Decision::new(state.report(), String::new(), |report, text| {
            let next = match start_of_discard(&state.clusters, &state.runs).or_else(Stop::refuse)? {
                StartingPoint::Diverged(divergence) => self.begin(divergence, args, report, text)?,
                StartingPoint::RoleChanged(rejoining) => {
                    text.push("An earlier run made this cluster the standby. Continuing with the copy.\n".to_owned());
                    let run = state.resume(rejoining.clone(), remaining_steps(&rejoining), report)?;
                    text.extend(state.is_dry_run.then(|| run_report::plan_text(&run)));
                    Next::Resume
                }
                StartingPoint::Standby(phase) => {
                    return Ok(state.nothing_to_do(state.clusters.old.address(), phase, report));
                }
            };
            report.manual_tasks.extend(self.dns_reminder().filter(|_| state.is_dry_run).map(ManualTask::later));
            Ok(next)
        })
    }

    /// The run that promoted the discarded cluster, if a run did.
    pub fn promotion_run(&self) -> Option<&Run> {
        let mut runs = self.state.runs.iter();
        match &self.state.clusters.old.promotion {
            Some((promotion, _)) => runs.find(|run| run.id == promotion.run),
            // After the role change, the promotion record is gone, and its run is marked as undone.
            None => runs.rfind(|run| run.command.is_switch()).filter(|run| run.state == State::Undone),
        }
    }

    fn begin(
        &self,
        divergence: Divergence,
        args: &DiscardArgs,
        report: &mut Report,
        text: &mut Vec<String>,
    ) -> Result<Next, Stop> {
        let state = &self.state;
        let clusters @ Clusters { old, new, .. } = &state.clusters;
        let changes = state.checked_changes()?;
        let found = &changes.differences;
        check_kept(clusters, found, args.shared.accept_other_history).or_else(Stop::refuse)?;
        let run = state.plan(StartingPoint::Diverged(divergence), self.steps(changes, args), &[Step::TakeRole], report);
        report.plan = Some(to_json(self.json(found)));
        let dns = self.dns_reminder().as_deref().map(paragraph).unwrap_or_default();
        text.push(state.history_text() + &self.text(found, args.limit, palette()));
        text.push(format!("{dns}\n{}", run_report::plan_text(&run)));
        state.check_consequences(changes, text)?;
        let prompt = "Type discard to drop that cluster's data, or press Enter to cancel: ".to_owned();
        let question = Question { prompt, expected: "discard".to_owned() };
        Ok(Next::Confirm(question.changing(old.label(), &found.loss_text(new.label()))))
    }

    fn steps(&self, Changes { differences, backup, .. }: &Changes, args: &DiscardArgs) -> Vec<PlannedStep> {
        let Clusters { old, new, .. } = &self.state.clusters;
        let [discarded, kept] = [old, new].map(|cluster| cluster.endpoints.join(", "));
        let demotion = match new.role {
            Role::Demoted { .. } => Action::ClearDemotion { endpoints: Some(kept.clone()) },
            _ => SkipReason::NotDemoted.into(),
        };
        let command = args.stop_discarded_command.as_deref().map(redacted_command);
        let actions = [
            Action::StopDiscardedWriters { endpoints: discarded.clone(), command },
            Action::SaveDiscarded { values: differences.to_save(), file: backup.location().name().to_owned() },
            Action::ReturnToWaiting { objects: Some(self.tally.objects_to_defer) },
            Action::ReversePromotion { discarded, kept },
            demotion,
            differences.copy_action(),
        ];
        planned_steps(Command::Discard, actions)
    }
}

/// The steps of a new run that finds the role changed already.
fn remaining_steps(rejoining: &Rejoining) -> Vec<PlannedStep> {
    let actions = [
        Action::AwaitIdle,
        Action::SaveReplaced,
        Action::ReturnToWaiting { objects: None },
        Action::BecomeStandby { cluster: None, primary: rejoining.primary },
        Action::ClearDemotion { endpoints: None },
        Action::ResumeCopy,
    ];
    planned_steps(Command::Discard, actions)
}

#[cfg(test)]
mod tests;
