//! Chooses among the clusters that match a Subscription's selectors, by their taints, heartbeats and sub-groups.

mod replacements;
mod status;
mod sub_groups;
mod taints;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use self::replacements::eviction_obstacle;
pub use self::status::groups;
use self::taints::Effect;
use super::input::{Input, Installed, Metadata};
use super::timers::TimerUpdate;
use crate::distribution::model::{PlacementReason, SubscriptionSpec, Taint};
use crate::distribution::names::PLACEMENT_ANNOTATION;

/// The decision about each matching cluster, by dedicated namespace.
pub type Placement<'a> = BTreeMap<&'a str, Decision<'a>>;

/// The decision about one matching cluster.
pub struct Decision<'a> {
    /// Whether the Subscription is deployed to the cluster, possibly without replicas.
    pub is_chosen: bool,
    pub reason: PlacementReason,
    /// The taint that the reason refers to.
    taint: Option<&'a Taint>,
    /// The record to store in the Base.
    pub record: PlacementRecord,
    is_installed: bool,
}

/// The facts that a Base keeps, so that only a later edit can uninstall it. A Base without them loses nothing.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PlacementRecord {
    /// The `NoExecute` taints that the cluster had before the first record was written. They evict nothing.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    exempt_taints: Vec<Taint>,
    /// The sum of `minClusters` of the cluster's sub-groups when it was last chosen. `None` if all clusters were chosen.
    #[serde(skip_serializing_if = "Option::is_none")]
    min_clusters: Option<u64>,
    /// Whether the cluster was chosen in place of one that is not uninstalled yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_replacement: bool,
}

/// Decides about the `matching` clusters. The selectors of `spec` must be valid.
pub fn choose<'a>(
    input: &'a Input,
    subscription: &Metadata,
    spec: &SubscriptionSpec,
    matching: &BTreeSet<&'a str>,
    timers: &mut TimerUpdate,
) -> Placement<'a> {
    let mut placement = Placement::from_iter(matching.iter().map(|&it| (it, Decision::new(input, spec, it, timers))));
    if spec.scheduling_by_sub_group {
        sub_groups::apply(input, subscription, spec, &mut placement);
        replacements::mark(input, spec, &mut placement);
    }
    placement
}

impl<'a> Decision<'a> {
    /// Decides by the cluster's own state, without regard to sub-groups.
    fn new(input: &'a Input, spec: &SubscriptionSpec, namespace: &str, timers: &mut TimerUpdate) -> Decision<'a> {
        let cluster = &input.clusters[namespace];
        let installed = input.installed_in(namespace);
        let is_installed = installed.origin().is_some();
        let old = PlacementRecord::of(installed);
        let exempt_taints =
            if is_installed { taints::exempt(cluster, &spec.cluster_tolerations, old.as_ref()) } else { Vec::new() };
        let has_expired = |taint: &Taint, seconds| timers.has_expired(namespace, Some(taint), seconds);
        let effect = taints::strongest_effect(cluster, &spec.cluster_tolerations, &exempt_taints, has_expired);
        let can_be_replaced = is_installed && (spec.is_dividing() || spec.scheduling_by_sub_group);
        let is_silent_too_long = (spec.silent_clusters.filter(|_| cluster.is_silent && can_be_replaced))
            .is_some_and(|policy| timers.has_expired(namespace, None, policy.toleration_seconds.into()));
        let (reason, is_chosen) = match effect {
            Some(_) if !is_installed => (PlacementReason::Tainted, false),
            Some((Effect::Evicts, _)) => (PlacementReason::Evicted, spec.is_dividing()),
            _ if is_silent_too_long => (PlacementReason::SilentTooLong, true),
            Some((Effect::Excludes, _)) => (PlacementReason::Tainted, true),
            None if cluster.is_silent => (PlacementReason::Silent, true),
            None if spec.dynamic_strategy().is_some() && !cluster.reports_capacity => {
                (PlacementReason::CapacityUnknown, true)
            }
            None => (PlacementReason::Selected, true),
        };
        let taint = effect.map(|(_, taint)| taint).filter(|_| reason != PlacementReason::SilentTooLong);
        Decision {
            is_chosen,
            reason,
            taint,
            record: PlacementRecord { exempt_taints, ..PlacementRecord::default() },
            is_installed,
        }
    }
}

impl PlacementRecord {
    fn of(installed: &Installed) -> Option<PlacementRecord> {
        serde_json::from_str(installed.base.as_ref()?.metadata.annotations.get(PLACEMENT_ANNOTATION)?).ok()
    }

    /// Stores the record in a Base, if it fits.
    pub fn write_to(&self, base: &mut Metadata) {
        base.annotate_if_fits(PLACEMENT_ANNOTATION, self);
    }
}
