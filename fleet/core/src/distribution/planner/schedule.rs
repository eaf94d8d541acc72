//! Applies the division and the rollout to the installations in a Subscription's clusters.

use std::collections::{BTreeMap, BTreeSet};

use super::action::Action;
use super::chart_versions::ChartVersions;
use super::division::Clusters;
use super::feeds::{self, ResolvedFeed};
use super::input::Input;
use super::install::{Installation, Installer};
use super::intent::Intent;
use super::placement::eviction_obstacle;
use super::problem::Problem;
use super::report::Report;
use super::rollout::{Member, Rollout, Step};
use super::settle;
use super::state::State;
use super::workload::Workload;
use crate::distribution::model::RolloutStrategy;

/// The result of scheduling one Subscription.
#[derive(Default)]
pub struct Schedule<'a> {
    /// The writes for each cluster with [`Intent::Install`].
    pub installations: BTreeMap<&'a str, Installation>,
    /// The deselected clusters that are still needed, with the reason.
    pub draining: BTreeMap<&'a str, Problem>,
    /// The requests for new observations, by dedicated namespace.
    pub refreshes: BTreeMap<&'a str, Vec<Action>>,
    /// The time at which the rollout needs another plan.
    pub due_ms: Option<i64>,
}

/// Advances the division and the rollout in `state`, and adds their progress and problems to `report`.
pub fn schedule<'a>(
    input: &'a Input,
    clusters: &Clusters<'a, '_>,
    state: &mut State,
    report: &mut Report,
) -> Schedule<'a> {
    let selection = clusters.selection;
    let items = feeds::resolve(input, selection.subscription, &selection.spec.feeds)
        .and_then(|items| divide(input, clusters, &items, state, report).map(|()| items));
    if let Err(problem) = &items {
        report.add(None, &problem.to_string());
    }
    let mut schedule = Schedule::default();
    let mut installers = BTreeMap::new();
    let division = state.division.as_ref();
    for (&namespace, intent) in clusters.intents {
        match intent {
            Intent::Install => {
                let replicas = division.map(|division| division.replicas(namespace)).unwrap_or_default();
                let installer = Installer::new(input, selection, namespace, replicas);
                schedule.installations.insert(namespace, installer.plan(items.as_deref()));
                installers.insert(namespace, installer);
            }
            Intent::Deselect if !selection.spec.is_dividing() => {
                let obstacle = eviction_obstacle(input, selection.spec, &selection.placement, namespace);
                schedule.draining.extend(obstacle.map(|problem| (namespace, problem)));
            }
            // If no cluster matches, the user wants the replicas nowhere.
            Intent::Deselect if !selection.placement.is_empty() => {
                schedule
                    .draining
                    .extend(division.and_then(|it| it.removal_obstacle(namespace)).map(|it| (namespace, it)));
            }
            _ => {}
        }
    }
    if let Some(division) = division {
        report.set_division(input, division, &selection.namespaces);
    }
    let old = state.rollout.take();
    if let Some(strategy) = &selection.spec.rollout {
        let step = schedule.rollout_step(input, clusters, strategy, &installers);
        let old = old.unwrap_or_else(|| Rollout::recovered(&step));
        let mut rollout = old.next(&step);
        let without_version = schedule.pin_chart_versions(input, &step, &rollout);
        rollout.withdraw_starts(&old, &without_version);
        schedule.refreshes = rollout.refreshes(&step);
        let held = step.members.iter().filter(|it| !rollout.allows(it) || without_version.contains(it.namespace));
        for member in held {
            let Some(installation) = schedule.installations.get_mut(member.namespace) else { continue };
            let cancellations = settle::cancellations(input.installed_in(member.namespace), &installation.actions);
            installation.actions = [installers[member.namespace].plan_without_changes(), cancellations].concat();
            installation.problem = Some(Problem::RolloutPending);
        }
        report.set_rollout(rollout.status(&step));
        schedule.due_ms = rollout.due_ms(&step);
        state.rollout = Some(rollout);
    }
    schedule
}

fn divide(
    input: &Input,
    clusters: &Clusters,
    items: &[ResolvedFeed],
    state: &mut State,
    report: &mut Report,
) -> Result<(), Problem> {
    if !clusters.selection.spec.is_dividing() {
        state.division = None;
        return Ok(());
    }
    let workloads = Workload::all(items)?;
    let division = state.division.clone().unwrap_or_default().next(input, clusters, &workloads)?;
    if let Some(workload) = division.unassigned(&workloads).filter(|_| !clusters.selection.placement.is_empty()) {
        report.add(None, &Problem::NoClusterForReplicas(workload.clone()).to_string());
    }
    state.division = Some(division);
    Ok(())
}

impl<'a> Schedule<'a> {
    /// Gives all clusters the same versions of charts. Returns the started clusters that must wait for a version.
    fn pin_chart_versions(&mut self, input: &Input, step: &Step<'a>, rollout: &Rollout) -> BTreeSet<&'a str> {
        let mut members = Vec::from_iter(&step.members);
        members.sort_by_key(|member| member.stage);
        let mut versions = ChartVersions::default();
        for member in &members {
            if let Some(Installation { actions, problem: None, .. }) = self.installations.get(member.namespace) {
                versions.learn(input.installed_in(member.namespace), actions, rollout.has_started(member));
            }
        }
        let mut waiting = BTreeSet::new();
        for member in members.into_iter().filter(|member| rollout.allows(member)) {
            if let Some(installation) = self.installations.get_mut(member.namespace)
                && !versions.try_pin(
                    input.installed_in(member.namespace),
                    &mut installation.actions,
                    rollout.reverts(member),
                )
            {
                waiting.insert(member.namespace);
            }
        }
        waiting
    }

    fn rollout_step(
        &self,
        input: &'a Input,
        clusters: &Clusters<'a, '_>,
        strategy: &'a RolloutStrategy,
        installers: &BTreeMap<&str, Installer>,
    ) -> Step<'a> {
        let member = |&namespace: &&'a str| {
            let versions = self.installations.get(namespace).map(|it| installers[namespace].versions(it));
            Member::new(input, strategy, namespace, versions.unwrap_or_default())
        };
        let mut members = Vec::from_iter(clusters.selection.namespaces.iter().map(member));
        Member::mark_untested(&mut members);
        Step {
            subscription: clusters.selection.subscription,
            strategy,
            members,
            now_ms: input.now_ms,
            watched_since_ms: input.first_plan_ms(),
        }
    }
}
