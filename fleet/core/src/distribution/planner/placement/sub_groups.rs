//! Chooses `minClusters` of each subscriber's clusters.
//!
//! A cluster that has the Subscription stays chosen, even beyond that number, until the number is lowered.

use std::collections::BTreeSet;

use super::super::input::{Input, Installed, Metadata};
use super::super::progress::left_objects;
use super::super::serving::serves;
use super::super::workload::{has_claims, is_workload};
use super::{Decision, Placement, PlacementRecord, taints};
use crate::distribution::model::{Feed, PlacementReason, Subscriber, SubscriptionSpec};
use crate::distribution::names::hash;

/// Withdraws the choice of the clusters that no sub-group needs.
pub fn apply(input: &Input, subscription: &Metadata, spec: &SubscriptionSpec, placement: &mut Placement) {
    let is_member = |subscriber: &Subscriber, namespace: &str| {
        subscriber.cluster_affinity.matches(&input.clusters[namespace].labels) == Ok(true)
    };
    let mut needed = BTreeSet::new();
    let mut candidates = Vec::new();
    for (&namespace, decision) in placement.iter_mut() {
        let groups = spec.subscribers.iter().filter(|subscriber| is_member(subscriber, namespace));
        let size: Option<u64> = groups.map(|it| Some(u64::from(it.sub_group_strategy?.min_clusters))).sum();
        decision.record.min_clusters = size;
        let installed = input.installed_in(namespace);
        let old_size = PlacementRecord::of(installed).map_or(size, |record| record.min_clusters);
        let is_lowered = size.unwrap_or(u64::MAX) < old_size.unwrap_or(u64::MAX);
        let is_standby = left_objects(installed).next().is_some();
        let is_evicted = decision.reason == PlacementReason::Evicted;
        if !decision.is_chosen || is_standby || is_evicted || is_replaced(spec, decision, installed) {
            continue;
        }
        if size.is_none() || (decision.is_installed && !is_lowered) {
            needed.insert(namespace);
        } else {
            let cluster = &input.clusters[namespace];
            // The hash spreads different Subscriptions over the clusters.
            let tie_breaker = hash(format!("{} {namespace}", subscription.reference()));
            let discouraged = taints::count_discouraging(cluster, &spec.cluster_tolerations);
            // A division keeps its candidates for many plans, and their health must not move the replicas back.
            let is_unhealthy = !spec.is_dividing() && !serves(input, namespace);
            candidates.push((
                (!decision.is_installed, cluster.is_silent, is_unhealthy, discouraged, tie_breaker),
                namespace,
                old_size,
            ));
        }
    }
    candidates.sort();
    for subscriber in &spec.subscribers {
        let Some(strategy) = subscriber.sub_group_strategy else { continue };
        let present = needed.iter().filter(|namespace| is_member(subscriber, namespace)).count();
        let available = candidates.iter().map(|&(_, namespace, _)| namespace).filter(|&namespace| {
            let is_reachable = placement[namespace].is_installed || !input.clusters[namespace].is_silent;
            is_reachable && !needed.contains(namespace) && is_member(subscriber, namespace)
        });
        let added = Vec::from_iter(available.take((strategy.min_clusters as usize).saturating_sub(present)));
        needed.extend(added);
    }
    for (_, namespace, old_size) in candidates.into_iter().filter(|(_, namespace, _)| !needed.contains(namespace)) {
        let Some(decision) = placement.get_mut(namespace) else { continue };
        // The old size stays in the record, so that a cluster that is scaled to zero is not chosen again by the next plan.
        decision.record.min_clusters = old_size;
        decision.is_chosen = decision.is_installed && spec.is_dividing();
        if decision.is_installed || decision.reason != PlacementReason::Silent {
            decision.reason = PlacementReason::SubGroupFull;
            decision.taint = None;
        }
    }
}

/// Whether another cluster takes the place of a silent one. The hub cannot know whether a chart has claims.
fn is_replaced(spec: &SubscriptionSpec, decision: &Decision, installed: &Installed) -> bool {
    let is_stateless = || {
        if spec.is_dividing() {
            installed.objects().any(|object| is_workload(&Feed::of(&object)) && !has_claims(&object))
        } else {
            installed.releases.is_empty() && !installed.objects().any(|object| has_claims(&object))
        }
    };
    decision.reason == PlacementReason::SilentTooLong && (spec.moves_workloads_with_claims() || is_stateless())
}
