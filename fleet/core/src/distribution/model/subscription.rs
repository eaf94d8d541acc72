//! Subscriptions and Bases.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::feed::Feed;
use super::raw::Raw;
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
    /// The objects.
    pub feeds: Vec<Feed>,
}

/// The way to spread replicas over clusters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub enum SchedulingStrategy {
    /// Every cluster receives a full copy.
    #[default]
    Replication,
    /// Not supported.
    Dividing,
}

/// A set of clusters.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Subscriber {
    /// The selector for the labels of ManagedClusters.
    pub cluster_affinity: Selector,
}

/// The progress of a Subscription. Clusternet has neither `reason` nor `observedGeneration`.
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
}

/// A Subscription's feeds in one cluster.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BaseSpec {
    /// The objects.
    pub feeds: Vec<Feed>,
    /// Copies of the `ApplyLater` overrides in effect, by hash. They are not in the Description, because the child must not
    /// see values that a later override replaces. Clusternet does not have this field.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub applied_overrides: BTreeMap<String, Raw>,
}

/// The state of a Subscription in one cluster. Clusternet does not have this status.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BaseStatus {
    /// The problem in this cluster, if there is one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
}
