//! Derives each cluster's part in a division from the decisions about it.

use std::collections::BTreeMap;

use serde_json::Value;

use super::super::input::Input;
use super::super::intent::{Intent, Selection};
use super::super::problem::Problem;
use super::super::workload::{self, Workload, has_claims};
use super::shares::{Member, Role};
use crate::distribution::capacity::Resources;
use crate::distribution::model::{Feed, PlacementReason};
use crate::distribution::names::hash;

/// The clusters that are chosen or have the Subscription.
pub struct Clusters<'a, 'g> {
    pub selection: &'a Selection<'a>,
    pub intents: &'a BTreeMap<&'a str, Intent>,
    /// The deselected clusters that the uninstall brake still holds. Their labels may be a mistake.
    pub braked: &'g BTreeMap<String, Problem>,
    /// Whether a paused or stopped rollout keeps new clusters from being installed.
    pub is_rollout_halted: bool,
}

impl<'a> Clusters<'a, '_> {
    /// Returns the dedicated namespaces and their members, in an order that differs between workloads. Otherwise the
    /// remainders of all workloads would go to the same clusters.
    pub(super) fn members(
        &self,
        input: &Input,
        workload: &Workload,
        free: &BTreeMap<String, Resources>,
        current: impl Fn(&str) -> u32,
    ) -> (Vec<&'a str>, Vec<Member>) {
        let mut namespaces = Vec::from_iter(self.intents.keys().copied());
        namespaces.sort_by_cached_key(|namespace| hash(format!("{} {namespace}", workload.id)));
        let is_dynamic = self.selection.spec.dynamic_strategy().is_some();
        let member = |&namespace: &&str| {
            let weight = if is_dynamic {
                Some(free.get(namespace).map_or(0, |free| free.room_for(&workload.requests)))
            } else {
                self.static_weight(input, namespace)
            };
            let role = self.role(input, namespace, &workload.id, weight.is_some());
            Member { role, current: current(namespace), weight: weight.unwrap_or(0) }
        };
        let members = namespaces.iter().map(member).collect();
        (namespaces, members)
    }

    /// The replicas in the Subscription's Descriptions, from which a division starts.
    pub(super) fn deployed_replicas(&self, input: &Input, id: &Feed) -> impl Iterator<Item = (&'a str, u32)> {
        let own = self
            .intents
            .iter()
            .filter(|(_, it)| !matches!(it, Intent::Keep(Problem::OtherSubscription | Problem::MissingBase)));
        own.filter_map(|(&namespace, _)| Some((namespace, workload::replicas(&deployed(input, namespace, id)?)?)))
    }

    /// The sum of the weights of a cluster's subscribers, or `None` if only other subscribers have weights.
    fn static_weight(&self, input: &Input, namespace: &str) -> Option<u32> {
        let labels = &input.clusters.get(namespace)?.labels;
        let weighted = self.selection.spec.subscribers.iter().filter(|it| it.weight > Some(0));
        if weighted.clone().next().is_none() {
            return Some(1);
        }
        let matching = weighted.filter(|it| it.cluster_affinity.matches(labels) == Ok(true));
        matching.filter_map(|it| it.weight).map(i32::unsigned_abs).reduce(u32::saturating_add)
    }

    fn role(&self, input: &Input, namespace: &str, workload: &Feed, has_weight: bool) -> Role {
        let reason = self.selection.placement.get(namespace).map_or(PlacementReason::NotSelected, |it| it.reason);
        let role = match (&self.intents[namespace], reason) {
            (Intent::Keep(_) | Intent::NeedsMoreInput, _) => Role::Pinned,
            _ if self.braked.contains_key(namespace) => Role::Pinned,
            _ if self.is_rollout_halted && input.installed_in(namespace).generic().is_none() => Role::Pinned,
            (Intent::Uninstall | Intent::Deselect, _) => Role::Draining,
            (Intent::Install, _) if !has_weight => Role::Draining,
            (Intent::Install, PlacementReason::Selected | PlacementReason::CapacityUnknown) => Role::Open,
            (Intent::Install, PlacementReason::Tainted | PlacementReason::Silent) => Role::Pinned,
            (Intent::Install, _) => Role::Draining,
        };
        // A silent cluster may still run the workload, and a second copy could write to the same storage.
        let may_run_twice = input.clusters.get(namespace).is_some_and(|cluster| cluster.is_silent)
            && !self.selection.spec.moves_workloads_with_claims()
            && deployed(input, namespace, workload).is_some_and(|object| has_claims(&object));
        if may_run_twice { Role::Pinned } else { role }
    }
}

/// A workload in a cluster's Description, with its overrides.
fn deployed(input: &Input, namespace: &str, id: &Feed) -> Option<Value> {
    input.installed_in(namespace).objects().find(|object| Feed::of(object).is_same_object(id))
}
