//! Subscriptions and Bases.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::feed::Feed;
use super::placement::{
    DividingScheduling, DividingType, DynamicDividing, DynamicStrategy, PlacementGroup, SchedulingStrategy,
    SilentClusters, SubGroupStrategy, Toleration,
};
use super::raw::Raw;
use super::readiness::{AggregatedStatus, Condition, Readiness};
use super::rollout::{RolloutStatus, RolloutStrategy};
use crate::distribution::selector::Selector;

/// The objects to deploy, and the clusters that receive them.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SubscriptionSpec {
    /// The way to spread replicas.
    #[serde(default)]
    pub scheduling_strategy: SchedulingStrategy,
    /// The selectors, of which a cluster must match at least one.
    pub subscribers: Vec<Subscriber>,
    /// The objects and charts to deploy.
    pub feeds: Vec<Feed>,
    /// The settings of [`SchedulingStrategy::Dividing`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dividing_scheduling: Option<DividingScheduling>,
    /// Whether to apply each subscriber's [`SubGroupStrategy`].
    #[serde(default)]
    pub scheduling_by_sub_group: bool,
    /// The taints that exclude no cluster.
    #[serde(default)]
    pub cluster_tolerations: Vec<Toleration>,
    /// The permission to replace silent clusters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silent_clusters: Option<SilentClusters>,
    /// The stages of a change. Without them, all clusters change at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutStrategy>,
    #[serde(skip_serializing)]
    scheduler_name: Option<String>,
    #[serde(skip_serializing)]
    priority: Option<IgnoredAny>,
    #[serde(skip_serializing)]
    preemption_policy: Option<IgnoredAny>,
}

/// A set of clusters.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Subscriber {
    /// The selector for the labels of ManagedClusters.
    pub cluster_affinity: Selector,
    /// The weight of each of these clusters in a static division.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<i32>,
    /// The part of these clusters to choose. The default is all of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sub_group_strategy: Option<SubGroupStrategy>,
}

/// The progress of a Subscription. Clusternet does not have `reason`, `observedGeneration`, `conditions`, `placement` and `rollout`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SubscriptionStatus {
    /// The selected ManagedClusters, as `namespace/name`.
    pub binding_clusters: Vec<String>,
    /// The number of selected clusters.
    pub desired_releases: i64,
    /// The number of selected clusters in which everything is deployed.
    pub completed_releases: i64,
    /// The first few problems.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The generation that this status describes.
    pub observed_generation: i64,
    /// The state of the objects in the children.
    pub conditions: Vec<Condition>,
    /// The state of each feed across the selected clusters.
    pub aggregated_statuses: Vec<AggregatedStatus>,
    /// The replicas assigned to each of `bindingClusters`, by `apiVersion/kind/namespace/name` of the workload.
    pub replicas: BTreeMap<String, Vec<u32>>,
    /// The reasons why clusters were chosen or not.
    pub placement: Vec<PlacementGroup>,
    /// The progress of a staged rollout.
    pub rollout: Option<RolloutStatus>,
}

/// A Subscription's feeds in one cluster.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct BaseSpec {
    /// The objects and charts to deploy.
    pub feeds: Vec<Feed>,
    /// Copies of the `ApplyLater` overrides in effect, by hash. They are not in the Description, because the child must not
    /// see values that a later override replaces. Clusternet does not have this field.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub applied_overrides: BTreeMap<String, Raw>,
}

/// The state of a Subscription in one cluster. Clusternet does not have this status.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BaseStatus {
    /// The worst state of the deployment and of the objects in the child.
    pub state: Readiness,
    /// The cause of that state.
    pub message: String,
    /// The problem that stops the deployment, if there is one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

impl SubscriptionSpec {
    /// Whether replicas are divided.
    pub fn is_dividing(&self) -> bool {
        self.scheduling_strategy == SchedulingStrategy::Dividing
    }

    /// Whether workloads with claims may leave a silent cluster.
    pub fn moves_workloads_with_claims(&self) -> bool {
        self.silent_clusters.is_some_and(|policy| policy.move_workloads_with_claims)
    }

    /// The strategy, if replicas are divided by free capacity.
    pub fn dynamic_strategy(&self) -> Option<DynamicStrategy> {
        let dividing =
            self.dividing_scheduling.as_ref().filter(|it| self.is_dividing() && it.r#type == DividingType::Dynamic)?;
        Some(dividing.dynamic_dividing.as_ref().map(|it| it.strategy).unwrap_or_default())
    }

    /// The paths of the fields that are set and have no effect, because they are unsupported or need another field.
    pub fn ignored_fields(&self) -> Vec<&'static str> {
        let any = |is_set: fn(&Subscriber) -> bool| self.subscribers.iter().any(is_set);
        let dynamic = self.dividing_scheduling.as_ref().and_then(|it| it.dynamic_dividing.as_ref());
        let dynamic_has = |is_set: fn(&DynamicDividing) -> bool| dynamic.is_some_and(is_set);
        let is_dividing = self.is_dividing();
        let has_sub_groups = self.scheduling_by_sub_group;
        let is_static = is_dividing && self.dynamic_strategy().is_none();
        let fields = [
            ("spec.dividingScheduling (needs Dividing)", self.dividing_scheduling.is_some() && !is_dividing),
            ("spec.dividingScheduling.dynamicDividing (needs type Dynamic)", dynamic.is_some() && is_static),
            ("spec.dividingScheduling.dynamicDividing.maxClusters", dynamic_has(|it| it.max_clusters.is_some())),
            ("spec.dividingScheduling.dynamicDividing.minClusters", dynamic_has(|it| it.min_clusters.is_some())),
            (
                "spec.dividingScheduling.dynamicDividing.preferredClusters",
                dynamic_has(|it| it.preferred_clusters.is_some()),
            ),
            (
                "spec.dividingScheduling.dynamicDividing.topologySpreadConstraints",
                dynamic_has(|it| it.topology_spread_constraints.is_some()),
            ),
            ("spec.preemptionPolicy", self.preemption_policy.is_some()),
            ("spec.priority", self.priority.is_some()),
            ("spec.schedulerName", !matches!(self.scheduler_name.as_deref(), None | Some("" | "default"))),
            (
                "spec.silentClusters (needs Dividing or sub-groups)",
                self.silent_clusters.is_some() && !is_dividing && !has_sub_groups,
            ),
            (
                "spec.subscribers[].subGroupStrategy (needs schedulingBySubGroup)",
                any(|it| it.sub_group_strategy.is_some()) && !has_sub_groups,
            ),
            ("spec.subscribers[].weight (needs static Dividing)", any(|it| it.weight.is_some()) && !is_static),
        ];
        fields.into_iter().filter_map(|(path, is_set)| is_set.then_some(path)).collect()
    }
}
