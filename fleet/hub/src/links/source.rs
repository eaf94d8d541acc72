//! Converts API objects into the input of an overview.

use etcd_sync_fleet_api::ManagedCluster;
use etcd_sync_fleet_api::link::UntrustedLink;
use etcd_sync_fleet_core::link::{Cluster, Index};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

/// Objects in one page of a list. A child can make each as large as etcd allows.
pub const PAGE_SIZE: u32 = 20;

/// Validates a Link and adds it to the index.
pub fn insert(index: &mut Index, link: &UntrustedLink) {
    index.insert(&link.namespace().unwrap_or_default(), &link.name_any(), link.report());
}

/// The identity and liveness of a cluster.
pub fn cluster(cluster: &ManagedCluster, last_heartbeat: Option<Timestamp>) -> Cluster {
    let silent = cluster.is_silent();
    Cluster {
        id: cluster.spec.cluster_id.clone(),
        name: cluster.name_any(),
        namespace: cluster.namespace().unwrap_or_default(),
        silent,
        last_heartbeat_ms: last_heartbeat.filter(|_| silent).and_then(|time| time.as_millisecond().try_into().ok()),
    }
}
