//! Measures the resources that new pods can still request, for the dynamic division of replicas.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use common_kube::{Cluster, Error};
use etcd_sync_fleet_api::{Collection, StateLog, Tolerant};
use etcd_sync_fleet_core::distribution::capacity::Resources;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::api::ListParams;
use serde_json::json;

/// The pause between two measurements is at least this many times their duration, because each lists all pods.
const PAUSE_FACTOR: u32 = 100;
const PODS_PER_PAGE: u32 = 200;

/// The allocatable resources of the nodes that accept ordinary pods, by node name.
pub type SchedulableNodes = BTreeMap<String, Resources>;

/// The last measurement.
#[derive(Default)]
pub struct FreeCapacity {
    last: Option<BTreeMap<String, Quantity>>,
    next_at: Option<Instant>,
    log: StateLog,
}

impl FreeCapacity {
    /// Measures the free capacity if that is due, and returns the last result. `None` if the pods cannot be listed.
    pub async fn measure(&mut self, child: &Cluster, nodes: SchedulableNodes) -> Option<BTreeMap<String, Quantity>> {
        let started = Instant::now();
        if self.next_at.is_none_or(|at| at <= started) {
            let free = self.log.record(subtract_pods(child, nodes).await);
            self.last = free.map(|free| free.quantities().map(|(name, text)| (name, Quantity(text))).collect());
            let pause = if self.last.is_some() { started.elapsed() * PAUSE_FACTOR } else { Duration::ZERO };
            self.next_at = Some(started + pause);
        }
        self.last.clone()
    }
}

/// The allocatable resources of a node, or `None` if it is not ready, cordoned or tainted.
pub fn schedulable(node: &Node) -> Option<Resources> {
    let spec = node.spec.clone().unwrap_or_default();
    let status = node.status.as_ref()?;
    let is_ready = status.conditions.iter().flatten().any(|it| it.type_ == "Ready" && it.status == "True");
    let is_tainted = spec.taints.iter().flatten().any(|taint| taint.effect != "PreferNoSchedule");
    let allocatable = status.allocatable.iter().flatten().map(|(name, quantity)| (name, &quantity.0));
    (is_ready && !is_tainted && spec.unschedulable != Some(true)).then(|| Resources::parse(allocatable))
}

/// Subtracts the requests of the pods on these nodes, and of those that wait for a node.
async fn subtract_pods(child: &Cluster, nodes: SchedulableNodes) -> Result<Resources, Error> {
    let mut free = Resources::default();
    nodes.values().for_each(|allocatable| free.add(allocatable));
    let params = ListParams::default().limit(PODS_PER_PAGE).fields("status.phase!=Succeeded,status.phase!=Failed");
    let reserve = |pod: Tolerant<Pod>| {
        let spec = pod.object.and_then(|pod| pod.spec);
        if let Some(spec) = spec.filter(|spec| spec.node_name.as_ref().is_none_or(|node| nodes.contains_key(node))) {
            free.reserve(&Resources::of_pod(&json!(spec)), 1);
        }
    };
    Collection::of::<Pod>("child", child.client()).for_each(None, params, reserve).await?;
    Ok(free)
}
