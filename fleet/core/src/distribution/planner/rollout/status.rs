//! Describes the progress of a rollout.

use common_text::count;

use super::super::action::shorten;
use super::attempt::{Attempt, Failure};
use super::{Health, Member, Rollout, Step, is_paused};
use crate::distribution::model::{RolloutPhase, RolloutStatus, StageStatus};
use crate::distribution::names::requested_refresh;

/// The name of the stage of the clusters that match no other.
const LAST_STAGE: &str = "remaining";

impl Rollout {
    /// Builds `status.rollout`.
    pub fn status(&self, step: &Step) -> RolloutStatus {
        // Name a cluster that was started, or else one that blocks the current stage.
        let awaited = step.members.iter().filter(|member| !self.is_updated(member)).min_by_key(|member| {
            (!self.attempts.contains_key(member.namespace), self.skipped.contains_key(member.namespace), member.stage)
        });
        let (phase, message) = match (self.failed().next(), awaited) {
            (Some((namespace, attempt)), _) => (RolloutPhase::Stopped, describe_failure(namespace, attempt, step)),
            (None, None) if step.members.is_empty() => (
                RolloutPhase::Progressing,
                "no cluster is chosen; check the subscribers and status.placement".to_owned(),
            ),
            (None, None) => {
                let clusters = count(step.members.len() as u64, "cluster");
                (RolloutPhase::Complete, format!("the current version is in {clusters}"))
            }
            (None, Some(_)) if let Some(stage) = self.empty_stage(step) => {
                let name = &step.strategy.stages[stage].name;
                let advice = "correct its clusterAffinity or the clusters' labels and taints, or remove the stage";
                (RolloutPhase::Stopped, format!("the stage {name} has no cluster to test the change; {advice}"))
            }
            (None, Some(_)) if is_paused(step.subscription) => {
                (RolloutPhase::Paused, format!("no further cluster changes until you run {}", resume_command(step, "")))
            }
            (None, Some(member)) => {
                (RolloutPhase::Progressing, format!("waiting for {}: {}", member.name, self.wait_reason(member, step)))
            }
        };
        let resume_token = self.resume_token(step).unwrap_or_default();
        let observed_refresh = Some(requested_refresh(&step.subscription.annotations));
        RolloutStatus { phase, message: shorten(&message), resume_token, observed_refresh, stages: self.stages(step) }
    }

    fn wait_reason(&self, member: &Member, step: &Step) -> String {
        let attempt = self.attempts.get(member.namespace);
        if attempt.is_some_and(|attempt| attempt.awaited_refresh(member, step).is_some()) {
            return "its deployer must read the objects once more".to_owned();
        }
        match attempt.map(|attempt| attempt.health(member)) {
            Some(Health::Pending(cause) | Health::Failed(cause)) => return cause,
            Some(Health::Healthy) if !member.is_stuck() => {
                return format!("it must stay healthy for {} s", step.wait_seconds(member.stage));
            }
            _ => {}
        }
        let cause = match member.versions.wanted {
            Some(_) if member.is_silent => "it sends no heartbeats; check its agent",
            _ => "a problem keeps it unchanged; see status.reason",
        };
        if step.members.iter().any(|other| other.stage > member.stage && other.is_behind() && !other.is_stuck()) {
            format!("{cause}. To continue without it, run {}", resume_command(step, " --skip"))
        } else {
            cause.to_owned()
        }
    }

    fn stages(&self, step: &Step) -> Vec<StageStatus> {
        let names = step.strategy.stages.iter().map(|stage| stage.name.as_str()).chain([LAST_STAGE]);
        let mut stages =
            Vec::from_iter(names.map(|name| StageStatus { name: name.to_owned(), ..StageStatus::default() }));
        for member in &step.members {
            stages[member.stage].clusters += 1;
            stages[member.stage].updated += usize::from(self.is_updated(member));
        }
        stages.pop_if(|last| last.clusters == 0);
        stages
    }
}

/// The cause comes last, because a long one is cut.
fn describe_failure(namespace: &str, attempt: &Attempt, step: &Step) -> String {
    let resume = resume_command(step, "");
    let Some(member) = step.members.iter().find(|member| member.namespace == namespace) else {
        return format!("the rollout stopped at {namespace}, which is no longer chosen; to continue, run {resume}");
    };
    let advice = if is_paused(step.subscription) {
        format!("it is also paused. Correct or revert the change, and then run {resume}")
    } else {
        format!("correct or revert the change, or run {resume}, with --skip to continue without that cluster")
    };
    let event = match attempt.failure {
        Some(Failure::TimedOut) => format!("was not healthy within {} s", step.strategy.timeout_seconds),
        Some(Failure::Failed) | None => "failed".to_owned(),
    };
    let cause = match attempt.health(member) {
        Health::Healthy if attempt.awaited_refresh(member, step).is_some() => {
            ": its deployer has not reported the current health; check its log".to_owned()
        }
        Health::Healthy => ", and is healthy now".to_owned(),
        Health::Pending(cause) | Health::Failed(cause) => format!(": {cause}"),
    };
    format!("the rollout stopped at {}; {advice}. The cluster {event}{cause}", member.name)
}

fn resume_command(Step { subscription, .. }: &Step, flags: &str) -> String {
    format!("`kubectl clusternet rollout resume -n {} {}{flags}`", subscription.namespace, subscription.name)
}
