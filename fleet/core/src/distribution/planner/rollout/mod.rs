//! Lets a change reach the clusters stage by stage, and stops it at the first cluster that fails.
//!
//! A cluster is recorded as started before it is written, so the limits hold even if the hub stops after any write.

mod attempt;
mod member;
mod status;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;

use self::attempt::Attempt;
use self::member::Health;
pub use self::member::Member;
use super::action::Action;
use super::input::Metadata;
use crate::distribution::model::RolloutStrategy;
use crate::distribution::names::{PAUSE_ANNOTATION, RETRY_ANNOTATION, SKIP_ANNOTATION, hash};

/// The time between two plans while the rollout waits for a Link. Links change too often to trigger plans.
const LINK_POLL_MS: i64 = 5000;

/// The state of an unfinished rollout, by dedicated namespace.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub struct Rollout {
    attempts: BTreeMap<String, Attempt>,
    /// The clusters that lack the current version, and that a user has let the later stages pass.
    skipped: BTreeMap<String, Skip>,
    /// The current stage has no cluster.
    #[serde(rename = "hasEmptyStage", skip_serializing_if = "std::ops::Not::not")]
    has_empty_stage: bool,
}

#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Skip {
    /// The wanted version. Another one needs another skip.
    revision: Option<String>,
    /// Whether the cluster had been started, so that its writes are still tried.
    was_started: bool,
}

/// The input of one step of a rollout.
pub struct Step<'a> {
    pub subscription: &'a Metadata,
    pub strategy: &'a RolloutStrategy,
    /// The chosen clusters.
    pub members: Vec<Member<'a>>,
    pub now_ms: i64,
    /// The time from which this leader has watched the clusters. No earlier time counts as waited or timed out.
    pub watched_since_ms: i64,
}

impl Rollout {
    /// The state to start from if none is stored. It may have been lost in the middle of a rollout, so the clusters that
    /// already have the current version must be healthy.
    pub fn recovered(step: &Step) -> Rollout {
        let mut rollout = Rollout::default();
        if step.members.iter().any(Member::is_behind) {
            let current = step.members.iter().filter(|member| !member.is_behind());
            for member in current {
                rollout.attempts.entry(member.namespace.to_owned()).or_insert(Attempt::new(member, step)).has_passed =
                    true;
            }
        }
        rollout
    }

    /// Records the health of the started clusters, and starts those whose turn has come.
    pub fn next(&self, step: &Step) -> Rollout {
        let token = self.resume_token(step);
        let is_requested =
            |annotation: &str| token.is_some() && step.subscription.annotations.get(annotation) == token.as_ref();
        let skips = is_requested(SKIP_ANNOTATION);
        let retries = is_requested(RETRY_ANNOTATION);
        // A failure stays even if its cluster is deselected, because the next cluster would fail in the same way.
        let failed =
            self.failed().filter(|_| !skips && !retries).map(|(name, attempt)| (name.clone(), attempt.clone()));
        let mut next = Rollout { attempts: failed.collect(), ..Rollout::default() };
        let blocking_stage = self.current_stage(step).filter(|_| skips && self.failed().next().is_none());
        for member in &step.members {
            let is_failed = self.attempts.get(member.namespace).is_some_and(|attempt| attempt.failure.is_some());
            let is_skipped_now = (skips && is_failed) || (member.is_stuck() && blocking_stage == Some(member.stage));
            let skip = if is_skipped_now {
                Some(Skip { revision: member.versions.wanted.clone(), was_started: is_failed && self.allows(member) })
            } else {
                self.skipped.get(member.namespace).cloned()
            };
            next.skipped
                .extend(skip.filter(|skip| skip.applies_to(member)).map(|skip| (member.namespace.to_owned(), skip)));
            let attempt = match self.attempts.get(member.namespace) {
                None => continue,
                Some(old) if old.failure.is_some() && skips => continue,
                Some(old) if old.failure.is_some() && retries => old.retried(step),
                Some(old) => old.clone(),
            };
            match attempt.observe(member, step) {
                Some(attempt) => next.attempts.insert(member.namespace.to_owned(), attempt),
                None => next.attempts.remove(member.namespace),
            };
        }
        match next.current_stage(step) {
            None if !step.members.is_empty() && next.skipped.is_empty() => next.attempts.clear(),
            Some(stage) if !is_paused(step.subscription) => next.start(step, stage),
            _ => {}
        }
        next.has_empty_stage = next.empty_stage(step).is_some();
        next
    }

    /// Whether a cluster may receive its wanted version.
    pub fn allows(&self, member: &Member) -> bool {
        !member.versions.is_outdated
            || self.skipped.get(member.namespace).is_some_and(|skip| skip.was_started)
            || self.attempts.get(member.namespace).is_some_and(|it| !it.is_superseded(member))
    }

    /// Whether a cluster has started, and was not skipped.
    pub fn has_started(&self, member: &Member) -> bool {
        self.attempts.contains_key(member.namespace)
    }

    /// Whether a cluster returns to the version that it had before this rollout.
    pub fn reverts(&self, member: &Member) -> bool {
        self.attempts.get(member.namespace).is_some_and(|attempt| attempt.is_reverted(member))
    }

    /// Takes back the start of those of the `clusters` that had not started in `old`, so that their timeout does not run.
    pub fn withdraw_starts(&mut self, old: &Rollout, clusters: &BTreeSet<&str>) {
        self.attempts
            .retain(|namespace, _| old.attempts.contains_key(namespace) || !clusters.contains(namespace.as_str()));
    }

    /// The requests for a new observation of each cluster whose waiting time has ended.
    pub fn refreshes<'a>(&self, step: &Step<'a>) -> BTreeMap<&'a str, Vec<Action>> {
        let requests = |member: &Member<'a>| {
            let refresh = self.attempts.get(member.namespace)?.awaited_refresh(member, step)?;
            Some((member.namespace, member.request_refresh(&refresh)))
        };
        step.members.iter().filter_map(requests).collect()
    }

    /// Whether no further cluster starts until a user acts.
    pub fn is_halted(&self, subscription: &Metadata) -> bool {
        is_paused(subscription) || self.has_empty_stage || self.failed().next().is_some()
    }

    /// The next time at which the result can change although no watched object has.
    pub fn due_ms(&self, step: &Step) -> Option<i64> {
        let due = |member: &Member| {
            let attempt = self.attempts.get(member.namespace).filter(|it| it.failure.is_none() && !it.is_done())?;
            let poll = step.strategy.require_healthy_link.then_some(step.now_ms + LINK_POLL_MS);
            poll.into_iter().chain([attempt.deadline_ms(member, step)]).min()
        };
        step.members.iter().filter_map(due).min()
    }

    /// Starts clusters of the current stage.
    fn start(&mut self, step: &Step, stage: usize) {
        let mut waiting = Vec::from_iter(step.members.iter().filter(|it| !it.is_stuck() && !self.allows(it)));
        // A cluster that is still changing keeps its slot. A revert, or the correction of its failure, skips the earlier stages.
        for member in &waiting {
            if let Some(attempt) = self.attempts.get_mut(member.namespace)
                && (member.stage == stage || attempt.failure.is_some() || attempt.is_reverted(member))
            {
                attempt.supersede(member, step);
            }
        }
        if self.attempts.values().any(|it| it.failure.is_some() || (it.has_passed && !it.is_done())) {
            return;
        }
        let changing = self.attempts.values().filter(|attempt| !attempt.has_passed).count();
        waiting.retain(|member| member.stage == stage && !self.attempts.contains_key(member.namespace));
        // Unhealthy clusters go first, because the change may be their repair.
        waiting.sort_by_key(|member| member.health(None) == Health::Healthy);
        for member in waiting.into_iter().take(step.max_concurrent(stage).saturating_sub(changing)) {
            self.attempts.insert(member.namespace.to_owned(), Attempt::new(member, step));
        }
    }

    /// The first stage that the later ones wait for.
    fn current_stage(&self, step: &Step) -> Option<usize> {
        let awaited = step.members.iter().filter(|it| !self.is_updated(it) && !self.skipped.contains_key(it.namespace));
        // An empty stage stops only changes, because its selector may be mistyped. A new cluster has nothing to lose.
        let awaited_stage = |member: &Member| {
            let is_change = member.versions.is_installed && !self.allows(member);
            (0..member.stage).find(|&earlier| is_change && step.is_empty(earlier)).unwrap_or(member.stage)
        };
        awaited.map(awaited_stage).min()
    }

    /// The current stage, if it has no cluster.
    fn empty_stage(&self, step: &Step) -> Option<usize> {
        self.current_stage(step).filter(|&stage| step.is_empty(stage))
    }

    /// Whether a cluster has the current version, and the rollout does not wait for it.
    fn is_updated(&self, member: &Member) -> bool {
        !member.is_behind() && self.attempts.get(member.namespace).is_none_or(Attempt::is_done)
    }

    fn failed(&self) -> impl Iterator<Item = (&String, &Attempt)> {
        self.attempts.iter().filter(|(_, attempt)| attempt.failure.is_some())
    }

    /// The annotation value that resumes after exactly the current failures, or else skips the clusters of the current stage
    /// that cannot be started. `None` if there are neither.
    fn resume_token(&self, step: &Step) -> Option<String> {
        let mut obstacles = Vec::from_iter(self.failed().map(|(name, attempt)| json!([name, attempt.started_ms])));
        if obstacles.is_empty() {
            let stage = self.current_stage(step)?;
            let stuck = step
                .members
                .iter()
                .filter(|it| it.stage == stage && it.is_stuck() && !self.skipped.contains_key(it.namespace));
            obstacles.extend(stuck.map(|it| json!([it.namespace, it.versions.installed, it.versions.wanted])));
        }
        (!obstacles.is_empty()).then(|| hash(json!([step.subscription.uid, obstacles]).to_string()))
    }
}

impl Skip {
    fn applies_to(&self, member: &Member) -> bool {
        self.revision == member.versions.wanted && (member.is_stuck() || (self.was_started && member.is_behind()))
    }
}

impl Step<'_> {
    fn is_empty(&self, stage: usize) -> bool {
        self.members.iter().all(|member| member.stage != stage)
    }

    /// A hash of the wanted versions of all clusters but one.
    fn other_versions(&self, except: &Member) -> String {
        let others = self.members.iter().filter(|member| member.namespace != except.namespace);
        hash(String::from_iter(BTreeSet::from_iter(others.filter_map(|member| member.versions.wanted.as_deref()))))
    }

    fn max_concurrent(&self, stage: usize) -> usize {
        let own = self.strategy.stages.get(stage).and_then(|stage| stage.max_concurrent);
        own.unwrap_or(self.strategy.max_concurrent).max(1) as usize
    }

    fn wait_seconds(&self, stage: usize) -> u32 {
        self.strategy.stages.get(stage).and_then(|stage| stage.wait_seconds).unwrap_or(self.strategy.wait_seconds)
    }
}

fn is_paused(subscription: &Metadata) -> bool {
    subscription.annotations.get(PAUSE_ANNOTATION).is_some_and(|value| value == "true")
}
