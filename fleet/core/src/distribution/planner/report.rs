//! The statuses of a Subscription and its Bases.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::action::{Action, Kind, shorten};
use super::division::Division;
use super::input::{Input, Installed, Stored, Subscription};
use super::intent::Selection;
use super::placement;
use super::problem::Problem;
use super::progress::{self, Progress};
use super::status::{Aggregator, Conditions, Finding, findings};
use crate::distribution::model::{Readiness, RolloutPhase, RolloutStatus, SubscriptionStatus};

/// The number of clusters that a Subscription's status names for each problem.
const MAX_LISTED_CLUSTERS: usize = 3;

/// The progress and the problems of a Subscription.
#[derive(Debug, Default)]
pub struct Report {
    status: SubscriptionStatus,
    /// The dedicated namespaces affected by each problem. Problems that need a user's command sort first, because the
    /// message may be truncated.
    problems: BTreeMap<(Reverse<bool>, String), Vec<String>>,
    /// The dedicated namespaces whose deployer has yet to confirm a removal.
    uninstalling: Vec<String>,
    selected: BTreeSet<String>,
    /// The divided workloads that something in the child scales, by dedicated namespace.
    conflicts: BTreeMap<String, Vec<Finding>>,
    conditions: Conditions,
    aggregator: Aggregator,
    now_ms: i64,
}

impl Report {
    /// An empty report at this time, in milliseconds since the epoch.
    pub(super) fn new(now_ms: i64) -> Report {
        Report { now_ms, ..Report::default() }
    }

    /// Records the selected clusters.
    pub(super) fn select(&mut self, input: &Input, Selection { spec, placement, namespaces, .. }: &Selection) {
        self.status.binding_clusters = namespaces.iter().map(|name| input.cluster_name(name)).collect();
        self.status.placement = placement::groups(input, spec, placement);
        self.status.desired_releases = namespaces.len() as i64;
        self.selected = namespaces.iter().map(|&name| name.to_owned()).collect();
        let ignored_cluster_fields = namespaces.iter().flat_map(|&name| &input.clusters[name].ignored_fields);
        self.conditions.ignored_fields.extend(ignored_cluster_fields);
        self.conditions.ignored_fields.extend(spec.ignored_fields());
        self.conditions.has_matching_clusters = !placement.is_empty();
        self.aggregator = Aggregator::new(&spec.feeds, &input.sources);
    }

    /// Records the replicas of the selected clusters.
    pub(super) fn set_division(&mut self, input: &Input, division: &Division, namespaces: &BTreeSet<&str>) {
        self.status.replicas = division.status(namespaces.iter().copied());
        self.conflicts = namespaces.iter().map(|&name| (name.to_owned(), division.conflicts(input, name))).collect();
    }

    /// Records the progress of the rollout. A stopped one is also a problem.
    pub(super) fn set_rollout(&mut self, rollout: RolloutStatus) {
        if rollout.phase == RolloutPhase::Stopped {
            self.add_reason(None, &rollout.message, true);
            self.conditions.add(
                None,
                &[Finding { readiness: Readiness::Failed, is_deployment: true, text: rollout.message.clone() }],
            );
        }
        self.status.rollout = Some(rollout);
    }

    /// Records the state of a cluster, and appends its status updates to `actions` if no other writes are planned.
    pub(super) fn add_cluster(
        &mut self,
        input: &Input,
        namespace: &str,
        installed: &Installed,
        actions: &mut Vec<Action>,
        problem: Option<Problem>,
    ) {
        let cluster = input.clusters.get(namespace);
        if let Some(cluster) = cluster.filter(|_| self.selected.contains(namespace)) {
            self.aggregator.add(cluster, installed, problem.is_none() && actions.is_empty());
        }
        let needs_command =
            matches!(problem, Some(Problem::UninstallNeedsApproval { .. } | Problem::Unconfirmed { .. }));
        // Any write makes the deployers' statuses obsolete, and causes another plan.
        let progress = match problem {
            Some(Problem::RemovalDelayed) => Progress::Installing,
            Some(problem @ (Problem::ReplicasMoving | Problem::RolloutPending)) => {
                Progress::Waiting(problem.to_string())
            }
            Some(problem @ Problem::ReplacementPending(_)) => {
                self.add_reason(Some(namespace), &problem.to_string(), false);
                Progress::Waiting(problem.to_string())
            }
            Some(problem) => Progress::Failed(shorten(&problem.to_string())),
            None if actions.is_empty() => progress::of(installed),
            None => Progress::Installing,
        };
        self.status.completed_releases += i64::from(progress == Progress::Deployed);
        let reason = match &progress {
            Progress::Failed(reason) => reason,
            _ => "",
        };
        if progress == Progress::Uninstalling {
            self.uninstalling.push(namespace.to_owned());
        }
        if !reason.is_empty() {
            self.add_reason(Some(namespace), reason, needs_command);
        }
        let mut findings = findings(cluster, installed, &progress);
        if let Some(conflicts) = self.conflicts.remove(namespace).filter(|_| progress == Progress::Deployed) {
            findings.extend(conflicts);
            findings.sort_by_key(|finding| Reverse(finding.readiness));
        }
        self.conditions.add(Some(namespace), &findings);
        if actions.is_empty() {
            actions.extend(progress::helm_status(installed));
            actions.extend(base_status(installed, reason, findings.first()));
        }
    }

    /// The report of a Subscription whose input could not be read. No cluster counts as completed.
    pub fn unplanned(subscription: &Subscription, error: &str, now_ms: i64) -> Report {
        let status = SubscriptionStatus { completed_releases: 0, rollout: None, ..subscription.status.clone() };
        let mut report = Report { status, ..Report::new(now_ms) };
        report.conditions.ignored_fields.extend(subscription.spec.iter().flat_map(|spec| spec.ignored_fields()));
        report.add(None, error);
        report
    }

    /// Records a problem of one cluster, or of the whole Subscription.
    pub fn add(&mut self, namespace: Option<&str>, problem: &str) {
        self.add_reason(namespace, problem, false);
        let text = namespace.map_or(problem.to_owned(), |namespace| format!("{namespace}: {problem}"));
        self.conditions.add(None, &[Finding { readiness: Readiness::Failed, is_deployment: true, text }]);
    }

    fn add_reason(&mut self, namespace: Option<&str>, problem: &str, needs_command: bool) {
        self.problems
            .entry((Reverse(needs_command), shorten(problem)))
            .or_default()
            .extend(namespace.map(str::to_owned));
    }

    /// Whether any problem was recorded.
    pub fn has_problems(&self) -> bool {
        !self.problems.is_empty()
    }

    /// Returns the update of the Subscription's status, or `None` if it is unchanged.
    pub fn action(&self, subscription: &Subscription) -> Option<Action> {
        let Subscription { metadata, status: old, .. } = subscription;
        let describe = |text: &str, namespaces: &[String]| match namespaces.len() {
            0 => text.to_owned(),
            count => format!("{}: {text}", common_text::first(namespaces, count as u64, MAX_LISTED_CLUSTERS)),
        };
        let problems = self.problems.iter().map(|((_, problem), namespaces)| describe(problem, namespaces));
        let uninstalling_message =
            (!self.uninstalling.is_empty()).then(|| describe("uninstalling", &self.uninstalling));
        let reason = shorten(&problems.chain(uninstalling_message).collect::<Vec<_>>().join(". "));
        let new = SubscriptionStatus {
            reason,
            observed_generation: metadata.generation,
            conditions: self.conditions.build(subscription, self.now_ms),
            aggregated_statuses: self.aggregator.build(),
            ..self.status.clone()
        };
        let mut patch = json!(new);
        // A merge patch removes a key only if it is null.
        old.replicas
            .keys()
            .filter(|key| !new.replicas.contains_key(*key))
            .for_each(|key| patch["replicas"][key] = json!(null));
        let mut action = Action::report(Kind::Subscription, metadata, patch, &old.reason, &new.reason);
        action.events.retain(|_| self.has_problems());
        (new != *old).then_some(action)
    }
}

/// Returns the update of the Base's status, or `None` if it is unchanged.
fn base_status(installed: &Installed, reason: &str, worst: Option<&Finding>) -> Option<Action> {
    let Stored { metadata, status: old, .. } = installed.base.as_ref()?;
    let (state, message) = worst.map_or((Readiness::Ready, String::new()), |it| (it.readiness, shorten(&it.text)));
    let is_changed = (old.reason.as_str(), old.state, &old.message) != (reason, state, &message);
    let fields = json!({"state": state, "message": message});
    is_changed.then(|| Action::report(Kind::Base, metadata, fields, &old.reason, reason))
}
