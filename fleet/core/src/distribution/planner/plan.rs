//! Combines the decisions for all clusters.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::action::{Action, Change, Kind};
use super::brake::UninstallBrake;
use super::claims::Annotator;
use super::division::Clusters;
use super::input::{DelayedRemoval, Input, Installed, Metadata, Timers};
use super::install::Installation;
use super::intent::{Intent, Request, Selection};
use super::problem::Problem;
use super::report::Report;
use super::schedule::{Schedule, schedule};
use super::state::State;
use super::timers::TimerUpdate;
use super::{confirmation, record, settle, uninstall};
use crate::distribution::model::Reference;
use crate::distribution::names::FINALIZER;

/// The delay before planning again after the uninstall brake changes state.
const BRAKE_PAUSE_MS: i64 = 500;

/// The writes needed to reconcile one Subscription.
#[derive(Debug, Default)]
pub struct Plan {
    /// Input that has not been loaded yet. If there is any, the caller must load it and plan again.
    pub missing_input: MissingInput,
    /// The change of the Subscription's finalizer, which must succeed before any other write.
    pub finalizer: Option<Action>,
    /// The change of [`Input::record`]. Its failure does not stop the other writes, unless `needs_record` is set.
    pub record: Option<Action>,
    /// Whether the writes in `clusters` follow a division or a rollout that `record` must store first.
    pub needs_record: bool,
    /// The ordered writes for each dedicated namespace. A failed write skips only the rest of that namespace's writes.
    pub clusters: BTreeMap<String, Vec<Action>>,
    /// The Subscription's status, which is written last.
    pub report: Report,
    /// The [`Input::waits`] of the next plan.
    pub waits: BTreeMap<String, DelayedRemoval>,
    /// The [`Input::timers`] of the next plan.
    pub timers: Timers,
    /// The time at which a delay ends, so that another plan is needed.
    pub due_ms: Option<i64>,
}

/// The parts of the input that are read only on demand.
#[derive(Debug, Default)]
pub struct MissingInput {
    /// The pull Secrets.
    pub secrets: BTreeSet<Reference>,
    /// Whether [`Input::peers`] must be loaded.
    pub peers: bool,
    /// Whether [`Input::history`] must be loaded.
    pub history: bool,
}

/// The plan for one cluster.
struct Outcome {
    actions: Vec<Action>,
    problem: Option<Problem>,
    is_removing: bool,
}

/// Plans one Subscription, which may be missing.
pub fn plan(input: &Input) -> Plan {
    let mut timers = TimerUpdate::new(input);
    let request = Request::of(input, &mut timers);
    let mut plan =
        Plan { report: Report::new(input.now_ms), timers: timers.timers, due_ms: timers.due_ms, ..Plan::default() };
    let mut namespaces: BTreeSet<&str> = input.installed.keys().map(String::as_str).collect();
    match &request {
        Request::Deploy(selection) => {
            namespaces.extend(&selection.namespaces);
            plan.report.select(input, selection);
        }
        Request::Delete { .. } | Request::Orphan => {}
        Request::Unusable(problem) => plan.report.add(None, &problem.to_string()),
    }
    let intents =
        BTreeMap::from_iter(namespaces.into_iter().map(|it| (it, request.intent(input, it, input.installed_in(it)))));
    let (mut blocked_clusters, mut schedule) = plan.advance_state(input, &request, &intents);
    let is_uninstalling = intents.values().any(|intent| matches!(intent, Intent::Uninstall));
    for (&namespace, intent) in &intents {
        let outcome = match blocked_clusters.remove(namespace) {
            Some(problem) => Outcome::blocked(Vec::new(), problem),
            None => plan.outcome(input, namespace, intent, &mut schedule),
        };
        plan.add_cluster(input, namespace, input.installed_in(namespace), outcome);
        plan.add_annotations(namespace, confirmation::copy(input, input.installed_in(namespace)));
    }
    for (namespace, requests) in schedule.refreshes {
        plan.add_annotations(namespace, requests);
    }
    let is_finished = matches!(request, Request::Delete { .. } | Request::Orphan) && !is_uninstalling;
    plan.finalizer = input.subscription.as_ref().and_then(|stored| finalizer(&stored.metadata, is_finished));
    if is_finished || input.subscription.is_none() {
        plan.record = record::delete(input);
    }
    plan
}

impl Plan {
    /// Advances the state in the Subscription's record. Returns the clusters that the uninstall brake blocks, and the
    /// schedule for the others.
    fn advance_state<'a>(
        &mut self,
        input: &'a Input,
        request: &'a Request,
        intents: &'a BTreeMap<&str, Intent>,
    ) -> (BTreeMap<String, Problem>, Schedule<'a>) {
        let subscription = input.subscription.as_ref().map(|stored| &stored.metadata);
        let Some(subscription) = subscription.filter(|it| it.deletion_timestamp.is_none()) else {
            return Default::default();
        };
        let mut state = State::decode(record::data(input, subscription));
        let mut result = Default::default();
        if let Request::Deploy(selection) = request {
            let blocked_clusters = self.advance_uninstall_brake(input, selection, intents, &mut state.brake);
            let is_rollout_halted = state.rollout.as_ref().is_some_and(|rollout| rollout.is_halted(subscription));
            let clusters = Clusters { selection, intents, braked: &blocked_clusters, is_rollout_halted };
            let schedule = schedule(input, &clusters, &mut state, &mut self.report);
            self.plan_again_at(schedule.due_ms);
            self.needs_record = state.division.is_some() || state.rollout.is_some();
            result = (blocked_clusters, schedule);
        }
        self.record = record::put(input, subscription, state.encode());
        result
    }

    fn outcome(&mut self, input: &Input, namespace: &str, intent: &Intent, schedule: &mut Schedule) -> Outcome {
        let installed = input.installed_in(namespace);
        match (intent, schedule.installations.remove(namespace)) {
            (_, Some(Installation { actions, problem: Some(problem), .. })) => Outcome::blocked(actions, problem),
            (_, Some(Installation { actions, .. })) => {
                let removed = settle::removed(input, namespace, installed, &actions);
                let is_removing = !removed.is_empty();
                if is_removing && self.must_wait(input, namespace, removed) {
                    Outcome::blocked(settle::cancellations(installed, &actions), Problem::RemovalDelayed)
                } else {
                    Outcome { actions, problem: None, is_removing }
                }
            }
            (Intent::Keep(problem), None) => Outcome::blocked(Vec::new(), problem.clone()),
            (Intent::NeedsMoreInput | Intent::Install, None) => {
                self.missing_input.peers = input.peers.is_none();
                self.missing_input.history = input.history.is_none();
                Outcome::blocked(Vec::new(), Problem::RemovalDelayed)
            }
            _ if let Some(problem) = schedule.draining.remove(namespace) => Outcome::blocked(Vec::new(), problem),
            (Intent::Uninstall, None) if self.must_wait(input, namespace, ["everything".to_owned()].into()) => {
                Outcome::blocked(Vec::new(), Problem::RemovalDelayed)
            }
            (Intent::Uninstall | Intent::Deselect, None) => {
                let problem = (!input.clusters.contains_key(namespace)).then_some(Problem::MissingCluster);
                Outcome { actions: uninstall::all(installed), problem, is_removing: true }
            }
        }
    }

    /// Advances the uninstall brake, and returns the clusters that it blocks. An uninstallation starts only after
    /// the brake's state is persisted.
    fn advance_uninstall_brake(
        &mut self,
        input: &Input,
        selection: &Selection,
        intents: &BTreeMap<&str, Intent>,
        brake: &mut UninstallBrake,
    ) -> BTreeMap<String, Problem> {
        let subscription = selection.subscription;
        let old = &*brake;
        let deselected = intents.iter().filter(|(_, intent)| matches!(intent, Intent::Deselect));
        let deselected = BTreeSet::from_iter(deselected.map(|(&namespace, _)| namespace));
        let new = old.next(input, selection, &deselected);
        // Wait longer if the state Secret does not exist yet. Its creation can keep failing, for example because of a
        // quota, and that must not cause a busy loop.
        let pause = if input.record.is_some() { BRAKE_PAUSE_MS } else { 20 * BRAKE_PAUSE_MS };
        self.plan_again_at(if new == *old { new.due(input) } else { Some(input.now_ms + pause) });
        let mut problems = new.problems(subscription);
        for namespace in deselected.into_iter().filter(|namespace| !old.is_started(namespace)) {
            problems.entry(namespace.to_owned()).or_insert(Problem::RemovalDelayed);
        }
        *brake = new;
        problems
    }

    /// Adds patches of annotations. Another write to the same objects would conflict, and causes a new plan.
    fn add_annotations(&mut self, namespace: &str, patches: Vec<Action>) {
        if patches.is_empty() {
            return;
        }
        let actions = self.clusters.entry(namespace.to_owned()).or_default();
        if actions.iter().all(|action| matches!(action.change, Change::Status(_))) {
            actions.extend(patches);
        }
    }

    fn plan_again_at(&mut self, due_ms: Option<i64>) {
        self.due_ms = self.due_ms.into_iter().chain(due_ms).min();
    }

    /// Records a planned removal, and returns whether its delay is still running.
    fn must_wait(&mut self, input: &Input, namespace: &str, removed: BTreeSet<String>) -> bool {
        let wait = settle::removal_delay(input, namespace, removed);
        let due = Some(wait.since_ms + input.settings.delay_ms).filter(|due| *due > input.now_ms);
        self.waits.insert(namespace.to_owned(), wait);
        self.plan_again_at(due);
        due.is_some()
    }

    fn add_cluster(&mut self, input: &Input, namespace: &str, installed: &Installed, outcome: Outcome) {
        let Outcome { mut actions, problem, is_removing } = outcome;
        if let Some(Problem::MissingSecret(secret)) = &problem
            && !input.secrets.contains_key(secret)
        {
            self.missing_input.secrets.insert(secret.clone());
        }
        let annotator = Annotator { input, namespace, installed, is_blocked: problem.is_some(), is_removing };
        self.report.add_cluster(input, namespace, installed, &mut actions, problem);
        self.missing_input.peers |= annotator.annotate(&mut actions) && input.peers.is_none();
        if !actions.is_empty() {
            self.clusters.insert(namespace.to_owned(), actions);
        }
    }
}

impl MissingInput {
    /// Whether all required input was loaded.
    pub fn is_empty(&self) -> bool {
        self.secrets.is_empty() && !self.peers && !self.history
    }
}

impl Outcome {
    fn blocked(actions: Vec<Action>, problem: Problem) -> Outcome {
        Outcome { actions, problem: Some(problem), is_removing: false }
    }
}

fn finalizer(subscription: &Metadata, is_finished: bool) -> Option<Action> {
    let mut finalizers = subscription.finalizers.clone();
    match (finalizers.iter().any(|name| name == FINALIZER), subscription.deletion_timestamp.is_some()) {
        (false, false) => finalizers.push(FINALIZER.to_owned()),
        (true, true) if is_finished => finalizers.retain(|name| name != FINALIZER),
        _ => return None,
    }
    Some(Action::new(Kind::Subscription, subscription, Change::Patch(json!({"metadata": {"finalizers": finalizers}}))))
}
