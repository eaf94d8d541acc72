//! Keeps a cluster that leaves a sub-group installed until the cluster that takes its place serves.
//!
//! A division needs none of this, because it tracks the replicas that move.

use super::super::input::Input;
use super::super::labels;
use super::super::problem::Problem;
use super::super::serving::serves;
use super::{Placement, PlacementRecord};
use crate::distribution::model::SubscriptionSpec;

/// Marks the clusters that join a sub-group while another one leaves it.
pub fn mark(input: &Input, spec: &SubscriptionSpec, placement: &mut Placement) {
    let is_chosen = |namespace: &str| placement.get(namespace).is_some_and(|decision| decision.is_chosen);
    let departing = Vec::from_iter(input.installed.keys().filter(|it| !spec.is_dividing() && !is_chosen(it)));
    for (&namespace, decision) in placement.iter_mut().filter(|(_, decision)| decision.is_chosen) {
        let was_marked = PlacementRecord::of(input.installed_in(namespace)).is_some_and(|old| old.is_replacement);
        decision.record.is_replacement = (was_marked || !decision.is_installed)
            && departing.iter().any(|old| share_sub_group(input, spec, old, namespace));
    }
}

/// The reason why a deselected cluster must stay installed for now.
pub fn eviction_obstacle(input: &Input, spec: &SubscriptionSpec, placement: &Placement, old: &str) -> Option<Problem> {
    let installed = input.installed_in(old);
    let has_release = installed.releases.iter().filter_map(|it| it.spec.as_ref()).any(|spec| !spec.uninstall);
    if !has_release && installed.objects().next().is_none() {
        return None;
    }
    let mut replacements = placement.iter().filter(|(_, it)| it.record.is_replacement).map(|(&namespace, _)| namespace);
    let awaited = replacements.find(|new| share_sub_group(input, spec, old, new) && !serves(input, new))?;
    Some(Problem::ReplacementPending(input.cluster_name(awaited)))
}

/// Whether `new` is in a sub-group for which `old` was installed.
fn share_sub_group(input: &Input, spec: &SubscriptionSpec, old: &str, new: &str) -> bool {
    let Some(old_labels) = labels::recorded(input.installed_in(old)) else { return false };
    let both = [&old_labels, &input.clusters[new].labels];
    let mut groups = spec.subscribers.iter().filter(|subscriber| subscriber.sub_group_strategy.is_some());
    groups.any(|group| both.iter().all(|labels| group.cluster_affinity.matches(labels) == Ok(true)))
}
