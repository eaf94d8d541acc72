//! The facts about one cluster that a rollout decides on.

use std::collections::BTreeSet;

use serde_json::json;

use super::super::action::{Action, Change};
use super::super::input::{Input, Installed};
use super::super::progress;
use super::super::status::findings;
use super::super::version::Versions;
use crate::distribution::model::{Feed, Readiness, RolloutStrategy};
use crate::distribution::names::{REFRESH_ANNOTATION, requested_refresh};
use crate::link::{LinkStatus, State, classify};

/// A chosen cluster.
pub struct Member<'a> {
    pub namespace: &'a str,
    /// The ManagedCluster as `namespace/name`.
    pub(super) name: String,
    /// The index of its stage, or the number of stages if it matches none.
    pub stage: usize,
    pub(super) versions: Versions,
    pub(super) is_silent: bool,
    /// A workload or another object that a later stage will run, and that no cluster of this stage runs.
    pub(super) untested: Option<Feed>,
    /// The objects that do not run here, because they have no replicas or the cluster is a standby.
    idle: BTreeSet<Feed>,
    installed: &'a Installed,
    /// The health of the deployed objects.
    objects: Health,
    /// The Link and its health, if the strategy requires a healthy one.
    link: Option<(Option<&'a LinkStatus>, Health)>,
}

/// The health of a cluster, with the cause of a bad one.
#[derive(Clone, Debug, PartialEq)]
pub enum Health {
    Healthy,
    Pending(String),
    Failed(String),
}

impl<'a> Member<'a> {
    pub fn new(input: &'a Input, strategy: &RolloutStrategy, namespace: &'a str, versions: Versions) -> Member<'a> {
        let cluster = &input.clusters[namespace];
        let installed = input.installed_in(namespace);
        let stage = strategy.stages.iter().position(|it| it.cluster_affinity.matches(&cluster.labels) == Ok(true));
        // Drift is someone's edit in the child, which says nothing about the version.
        let mut findings = findings(Some(cluster), installed, &progress::of(installed)).into_iter();
        let objects = match findings.find(|finding| finding.readiness != Readiness::Drifted) {
            None => Health::Healthy,
            Some(finding) if progress::has_only_temporary_failures(installed) => Health::Pending(finding.text),
            Some(finding) if finding.readiness == Readiness::Failed => Health::Failed(finding.text),
            Some(finding) => Health::Pending(finding.text),
        };
        let idle = progress::left_objects(installed).chain(&versions.without_replicas).cloned().collect();
        let link = input.links.get(namespace);
        Member {
            namespace,
            name: input.cluster_name(namespace),
            stage: stage.unwrap_or(strategy.stages.len()),
            versions,
            is_silent: cluster.is_silent,
            untested: None,
            idle,
            installed,
            objects,
            link: strategy.require_healthy_link.then(|| (link, link_health(link, input.now_ms))),
        }
    }

    /// Sets [`Member::untested`] in each stage whose clusters all have the current version.
    pub fn mark_untested(members: &mut [Member]) {
        for stage in BTreeSet::from_iter(members.iter().map(|member| member.stage)) {
            let own = Vec::from_iter(members.iter().filter(|member| member.stage == stage));
            let later = Vec::from_iter(members.iter().filter(|member| member.stage > stage && member.is_behind()));
            let is_untested = |object: &&Feed| {
                own.iter().all(|member| !member.is_behind() && member.idle.contains(object))
                    && later.iter().any(|member| !member.idle.contains(object))
            };
            let untested = own[0].idle.iter().find(is_untested).cloned();
            for member in members.iter_mut().filter(|member| member.stage == stage) {
                member.untested.clone_from(&untested);
            }
        }
    }

    /// Whether the cluster may lack the current version.
    pub(super) fn is_behind(&self) -> bool {
        self.versions.is_outdated || self.versions.wanted.is_none()
    }

    /// Whether the rollout cannot update the cluster, because it sends no heartbeats or an error leaves it without a version.
    pub(super) fn is_stuck(&self) -> bool {
        self.versions.wanted.is_none() || (self.versions.is_outdated && self.is_silent)
    }

    /// Whether all observations began after this request.
    pub(super) fn is_refreshed(&self, refresh: &str) -> bool {
        let mut observations = progress::observations(self.installed).filter_map(|(.., last)| last.as_ref());
        observations.all(|observation| observation.observed_refresh.as_deref() == Some(refresh))
    }

    /// The writes that ask the deployer to read all objects again.
    pub(super) fn request_refresh(&self, refresh: &str) -> Vec<Action> {
        let patch = json!({"metadata": {"annotations": {REFRESH_ANNOTATION: refresh}}});
        let unasked = progress::observations(self.installed)
            .filter(|(_, metadata, _)| requested_refresh(&metadata.annotations) != refresh);
        unasked.map(|(kind, metadata, _)| Action::new(kind, metadata, Change::Patch(patch.clone()))).collect()
    }

    /// The cluster's health. With a baseline, the Link needs a comparison that ended after it.
    pub(super) fn health(&self, link_baseline_ms: Option<u64>) -> Health {
        match (&self.objects, &self.link) {
            (Health::Healthy, Some((link, Health::Healthy)))
                if link_baseline_ms.is_some() && link.and_then(LinkStatus::verdict_ms) <= link_baseline_ms =>
            {
                Health::Pending("the monitor has not compared the clusters since the change".to_owned())
            }
            (Health::Healthy, Some((_, health))) | (health, _) => health.clone(),
        }
    }

    /// The monitor's time from which the objects have been ready, given its previous value. A child's clock may be wrong,
    /// so its times are compared only with each other.
    pub(super) fn link_baseline_ms(&self, previous: Option<u64>) -> Option<u64> {
        let link = self.link.as_ref().filter(|_| self.objects == Health::Healthy)?.0;
        previous.or_else(|| link.and_then(|link| link.observed_ms().max(link.verdict_ms())))
    }
}

/// A Link never fails at once, because it passes through bad states while the synchronizer restarts.
fn link_health(link: Option<&LinkStatus>, now_ms: i64) -> Health {
    let Some(link) = link else { return Health::Pending("it has no Link; set the agent's --monitor".to_owned()) };
    match classify(link, now_ms.try_into().unwrap_or_default()) {
        (State::Consistent, _) if link.phase.as_deref() == Some("streaming") => Health::Healthy,
        (State::Consistent, _) => Health::Pending("its Link is not streaming".to_owned()),
        (state, reason) => Health::Pending(format!("its Link is {state:?}: {reason}")),
    }
}
