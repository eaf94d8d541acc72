//! Removes objects in two steps: the hub sets `spec.uninstall`, and deletes the object when the deployer has confirmed.

use serde_json::json;

use super::action::{Action, Change, Kind};
use super::input::{Description, Installed, Metadata, Release};
use super::progress::is_helm;
use crate::distribution::model::{DescriptionPhase, HelmReleaseStatus};

/// Returns the next writes that uninstall a Subscription from a cluster.
///
/// All uninstallations are requested at once, and the deployer orders them, because only the deployer knows the
/// contents of releases. If they were requested one by one, the deployer would keep a chart's objects for a Description
/// that still seems wanted.
pub fn all(installed: &Installed) -> Vec<Action> {
    if !installed.releases.is_empty() || !installed.descriptions.is_empty() {
        let descriptions = installed.descriptions.iter().filter_map(|old| description(old, installed));
        return installed.releases.iter().filter_map(release).chain(descriptions).collect();
    }
    let secrets = installed.secrets.iter().map(|secret| Action::new(Kind::Secret, &secret.metadata, Change::Delete));
    secrets.chain(installed.base.iter().map(|base| Action::new(Kind::Base, &base.metadata, Change::Delete))).collect()
}

/// Returns the next write that uninstalls a Description.
pub fn description(old: &Description, installed: &Installed) -> Option<Action> {
    let Description { metadata, spec, status } = old;
    if is_helm(old) {
        return installed.releases.is_empty().then(|| Action::new(Kind::Description, metadata, Change::Delete));
    }
    let uninstalled_generation =
        (status.phase == Some(DescriptionPhase::Uninstalled)).then_some(status.observed_generation);
    step(Kind::Description, metadata, spec.as_ref().is_some_and(|spec| spec.uninstall), uninstalled_generation)
}

/// Returns the next write that uninstalls a HelmRelease.
pub fn release(Release { metadata, spec, status }: &Release) -> Option<Action> {
    let uninstalled_generation = (status.phase == HelmReleaseStatus::UNINSTALLED).then_some(status.observed_generation);
    step(Kind::HelmRelease, metadata, spec.as_ref().is_some_and(|spec| spec.uninstall), uninstalled_generation)
}

fn step(kind: Kind, metadata: &Metadata, is_requested: bool, confirmed_generation: Option<i64>) -> Option<Action> {
    if !is_requested {
        return Some(Action::new(kind, metadata, Change::Patch(json!({"spec": {"uninstall": true}}))));
    }
    (confirmed_generation == Some(metadata.generation)).then(|| Action::new(kind, metadata, Change::Delete))
}
