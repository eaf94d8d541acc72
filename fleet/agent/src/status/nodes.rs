//! Counts the child's nodes and sums their resources.

use std::collections::BTreeMap;

use common_kube::paging::page_params;
use common_kube::{Cluster, Error};
use etcd_sync_fleet_api::cluster::{ManagedClusterStatus, NodeStatistics};
use etcd_sync_fleet_api::{Collection, Tolerant};
use etcd_sync_fleet_core::quantity;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;

use super::capacity::{SchedulableNodes, schedulable};

/// The quantities of all nodes, by resource.
#[derive(Default)]
struct Resources(BTreeMap<String, Vec<String>>);

/// Returns a status that has only the fields about nodes, and the nodes that accept pods.
pub async fn status(child: &Cluster) -> Result<(ManagedClusterStatus, SchedulableNodes), Error> {
    let mut usable = SchedulableNodes::new();

    let mut counts = NodeStatistics::default();
    let mut capacity = Resources::default();
    let mut allocatable = Resources::default();
    let add = |node: Tolerant<Node>| {
        usable.extend(node.object.as_ref().and_then(|node| Some((node.name_any(), schedulable(node)?))));
        let Some(status) = node.object.map(|node| node.status.unwrap_or_default()) else {
            counts.unknown_nodes += 1;
            return;
        };
        let ready = status.conditions.iter().flatten().find(|condition| condition.type_ == "Ready");
        match ready.map(|ready| ready.status.as_str()) {
            Some("True") => counts.ready_nodes += 1,
            Some("False") => counts.not_ready_nodes += 1,
            Some(_) => counts.unknown_nodes += 1,
            None => counts.lost_nodes += 1,
        }
        capacity.add(status.capacity);
        allocatable.add(status.allocatable);
    };
    Collection::of::<Node>("child", child.client()).for_each(None, page_params(None), add).await?;
    let status = ManagedClusterStatus {
        node_statistics: Some(counts),
        capacity: capacity.sum(),
        allocatable: allocatable.sum(),
        ..ManagedClusterStatus::default()
    };
    Ok((status, usable))
}

impl Resources {
    fn add(&mut self, of_node: Option<BTreeMap<String, Quantity>>) {
        for (name, quantity) in of_node.into_iter().flatten() {
            self.0.entry(name).or_default().push(quantity.0);
        }
    }

    fn sum(self) -> BTreeMap<String, Quantity> {
        self.0
            .into_iter()
            .filter_map(|(name, quantities)| Some((name, Quantity(quantity::sum(&quantities)?))))
            .collect()
    }
}
