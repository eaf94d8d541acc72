//! Delays each change that removes something, because edits that belong together arrive one by one and in any order.
//!
//! The times are only in the hub's memory, so a restart can prolong a delay but never shorten it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::action::{Action, Change, Content, Kind};
use super::input::{DelayedRemoval, Description, Input, Installed, Metadata};
use super::labels;
use super::render::Inputs;
use crate::distribution::model::{Deployer, DescriptionSpec};

/// Returns the delay state of a removal. The delay restarts if more objects are now being removed.
pub fn removal_delay(input: &Input, namespace: &str, removed: BTreeSet<String>) -> DelayedRemoval {
    let old = input.waits.get(namespace).filter(|old| removed.is_subset(&old.removed));
    DelayedRemoval { since_ms: old.map_or(input.now_ms, |old| old.since_ms.min(input.now_ms)), removed }
}

/// An ID for each release, object and override that the actions remove from a selected cluster.
pub fn removed(input: &Input, namespace: &str, installed: &Installed, actions: &[Action]) -> BTreeSet<String> {
    let mut removed = BTreeSet::new();
    for Action { kind, metadata, change, .. } in actions {
        let old = installed.descriptions.iter().find(|old| old.metadata.name == metadata.name);
        match (change, old) {
            (Change::Patch(_), _) => _ = removed.insert(format!("{kind:?} {}", metadata.name)),
            (Change::Put(content), Some(old)) => {
                let Content::Description(new) = &**content else { continue };
                removed.extend(dropped_objects_and_overrides(input, old, metadata));
                // While a label is being replaced in two edits, a Globalization can briefly match by accident.
                if is_changed(old, new) && is_relabelled(input, namespace, installed) {
                    removed.insert("labels".to_owned());
                }
                // Treat any change of a chart or its values as a removal, because the hub cannot know whether it
                // deletes objects.
                if new.deployer == Some(Deployer::Helm) && changes_a_release(old, new) {
                    removed.insert("charts".to_owned());
                }
            }
            _ => {}
        }
    }
    removed
}

/// Returns the patches that cancel pending uninstallations. These are never delayed.
pub fn cancellations(installed: &Installed, actions: &[Action]) -> Vec<Action> {
    let descriptions = installed.descriptions.iter().filter(|old| old.spec.as_ref().is_some_and(|spec| spec.uninstall));
    let releases = installed.releases.iter().filter(|old| old.spec.as_ref().is_some_and(|spec| spec.uninstall));
    (descriptions.map(|old| (Kind::Description, &old.metadata)))
        .chain(releases.map(|old| (Kind::HelmRelease, &old.metadata)))
        .filter(|(kind, old)| actions.iter().any(|new| new.is_for(*kind, old) && matches!(new.change, Change::Put(_))))
        .map(|(kind, old)| Action::new(kind, old, Change::Patch(json!({"spec": {"uninstall": null}}))))
        .collect()
}

/// Lists the objects and overrides removed from a Description. Overrides count because removing Helm values can delete
/// objects.
fn dropped_objects_and_overrides(input: &Input, old: &Description, new: &Metadata) -> Vec<String> {
    // Do not delay the removal of a ServiceImport's EndpointSlices, which must track its endpoints.
    let has_import = input.sources.iter().any(|source| source.feed.kind == "ServiceImport");
    let new = BTreeMap::from_iter(Inputs::of(new).into_iter().map(|new| ((new.object, new.group), new.applied)));
    let inputs = Inputs::of(&old.metadata);
    let mut dropped = Vec::new();
    if old.spec.as_ref().is_none_or(|spec| spec.raw.len() != inputs.len()) {
        dropped.push(format!("unknown contents of {}", old.metadata.name));
    }
    for Inputs { object, group, applied, .. } in inputs {
        match new.get(&(object.clone(), group.clone())) {
            None if has_import && group == "discovery.k8s.io" => {}
            None => dropped.push(format!("{object} {group}")),
            Some(layers) => {
                let names = applied.iter().filter_map(|id| id.split(':').next());
                let dropped_overrides = names.filter(|name| !layers.iter().any(|id| id.starts_with(name)));
                dropped.extend(dropped_overrides.map(|name| format!("{object} {group} {name}")));
            }
        }
    }
    dropped
}

fn is_changed(old: &Description, new: &DescriptionSpec) -> bool {
    old.spec.as_ref().is_none_or(|old| old.raw != new.raw || old.chart_raw != new.chart_raw)
}

fn changes_a_release(old: &Description, new: &DescriptionSpec) -> bool {
    let entries = |spec: &'_ DescriptionSpec| {
        BTreeMap::from_iter(spec.charts.iter().cloned().zip(spec.raw.iter().cloned().zip(spec.chart_raw.clone())))
    };
    let new = entries(new);
    old.spec.iter().flat_map(entries).any(|(chart, old)| new.get(&chart).is_some_and(|new| *new != old))
}

fn is_relabelled(input: &Input, namespace: &str, installed: &Installed) -> bool {
    labels::recorded(installed).zip(input.clusters.get(namespace)).is_some_and(|(old, new)| old != new.labels)
}
