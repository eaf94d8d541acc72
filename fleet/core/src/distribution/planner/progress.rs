//! Combines the statuses that the deployers report.

use serde_json::json;

use super::action::{Action, Event, Kind, shorten};
use super::input::{Description, Installed, Metadata, Release};
use crate::distribution::model::{Deployer, DescriptionPhase, Feed, HelmReleaseStatus, Observation};

/// The state of a deployment, from best to worst.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    Deployed,
    Installing,
    /// The hub holds a change back, for this reason.
    Waiting(String),
    Uninstalling,
    Failed(String),
}

/// The worst state in a cluster.
pub fn of(installed: &Installed) -> Progress {
    let generic = installed.descriptions.iter().filter(|description| !is_helm(description)).map(of_generic);
    generic.chain(installed.releases.iter().map(of_release)).max().unwrap_or(Progress::Deployed)
}

/// Whether the deployment has failed only for causes that may pass.
pub fn has_only_temporary_failures(installed: &Installed) -> bool {
    let generic =
        installed.descriptions.iter().filter(|it| !is_helm(it)).map(|it| (of_generic(it), it.status.is_temporary));
    let releases = installed.releases.iter().map(|it| (of_release(it), it.status.is_temporary));
    let mut failures =
        generic.chain(releases).filter(|(progress, _)| matches!(progress, Progress::Failed(_))).peekable();
    failures.peek().is_some() && failures.all(|(_, is_temporary)| is_temporary)
}

/// Returns a status update for the Helm Description, if its status does not match its HelmReleases.
pub fn helm_status(installed: &Installed) -> Option<Action> {
    let Description { metadata, spec, status } =
        installed.descriptions.iter().find(|description| is_helm(description))?;
    let lacks_releases = installed.releases.len() < spec.as_ref()?.charts.len();
    let states = installed.releases.iter().map(of_release).chain(lacks_releases.then_some(Progress::Installing));
    let (phase, reason) = match states.max()? {
        Progress::Deployed => (DescriptionPhase::Success, String::new()),
        Progress::Installing | Progress::Waiting(_) => (DescriptionPhase::Installing, String::new()),
        Progress::Uninstalling => (DescriptionPhase::Uninstalling, String::new()),
        Progress::Failed(reason) => (DescriptionPhase::Failure, reason),
    };
    if status.phase == Some(phase) && status.reason == reason && status.observed_generation == metadata.generation {
        return None;
    }
    let fields = json!({"phase": phase, "observedGeneration": metadata.generation});
    let mut action = Action::report(Kind::Description, metadata, fields, &status.reason, &reason);
    if phase == DescriptionPhase::Success {
        let message = format!("Deployed all charts of the Description {}", metadata.reference());
        action.events.push(Event { is_warning: false, reason: "SuccessfullyDeployed", message });
    }
    Some(action)
}

/// The deployer's explanation of why a deployment is still in progress.
pub fn wait_reason(installed: &Installed) -> Option<&str> {
    let generic = installed.descriptions.iter().filter(|it| !is_helm(it));
    let generic = generic.map(|it| (&it.metadata, it.status.observed_generation, &it.status.reason));
    let releases =
        installed.releases.iter().map(|it| (&it.metadata, it.status.observed_generation, &it.status.description));
    let mut current = generic.chain(releases).filter(|(metadata, observed, _)| metadata.generation == *observed);
    current.find_map(|(.., reason)| (!reason.is_empty()).then_some(reason.as_str()))
}

/// The generic Description and the HelmReleases, each with its last observation.
pub fn observations(installed: &Installed) -> impl Iterator<Item = (Kind, &Metadata, &Option<Observation>)> {
    let generic = installed.descriptions.iter().filter(|it| !is_helm(it));
    let generic = generic.map(|it| (Kind::Description, &it.metadata, &it.status.observation));
    generic.chain(installed.releases.iter().map(|it| (Kind::HelmRelease, &it.metadata, &it.status.observation)))
}

/// The objects and releases that the cluster, as a standby, was last seen to leave to the synchronizer.
pub fn left_objects(installed: &Installed) -> impl Iterator<Item = &Feed> {
    let objects = observations(installed).flat_map(|(.., last)| last).flat_map(|last| &last.objects);
    objects.filter(|status| status.is_left()).map(|status| &status.object)
}

pub fn is_helm(description: &Description) -> bool {
    description.spec.as_ref().is_some_and(|spec| spec.deployer == Some(Deployer::Helm))
}

fn of_generic(Description { metadata, spec, status }: &Description) -> Progress {
    match status.phase.filter(|_| status.observed_generation == metadata.generation) {
        Some(DescriptionPhase::Failure) => failed("Description", &metadata.name, &status.reason),
        _ if spec.as_ref().is_some_and(|spec| spec.uninstall) => Progress::Uninstalling,
        Some(DescriptionPhase::Success) => Progress::Deployed,
        _ => Progress::Installing,
    }
}

fn of_release(Release { metadata, spec, status }: &Release) -> Progress {
    match (status.observed_generation == metadata.generation).then_some(status.phase.as_str()) {
        Some(HelmReleaseStatus::FAILED) => failed("HelmRelease", &metadata.name, &status.description),
        _ if spec.as_ref().is_some_and(|spec| spec.uninstall) => Progress::Uninstalling,
        Some(HelmReleaseStatus::DEPLOYED) => Progress::Deployed,
        _ => Progress::Installing,
    }
}

fn failed(kind: &str, name: &str, reason: &str) -> Progress {
    Progress::Failed(shorten(&format!("the {kind} {name} failed: {reason}")))
}
