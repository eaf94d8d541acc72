//! Sets `Ready=Unknown` on clusters whose agents are silent.

use std::time::Duration;

use anyhow::Result;
use common_kube::request;
use common_runtime::clock;
use etcd_sync_fleet_api::cluster::{Lease, READY};
use etcd_sync_fleet_api::{ManagedCluster, StateLog};
use etcd_sync_fleet_core::names;
use futures_util::{StreamExt, stream};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;
use tokio::time::sleep;
use tracing::warn;

use crate::cache;
use crate::context::Hub;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const CONCURRENCY: usize = 16;

/// Marks clusters with overdue heartbeats as `Ready=Unknown`, if the hub's role allows the write. Never returns.
pub async fn run(hub: &Hub, timeout: Duration) {
    let mut log = StateLog::default();
    loop {
        sleep(CHECK_INTERVAL).await;
        let overdue = hub.clusters().into_iter().filter(|cluster| is_overdue(hub, cluster, timeout));
        let writes = stream::iter(overdue).map(async |cluster| mark_unknown(hub, &cluster, timeout).await);
        let results: Vec<Result<()>> = writes.buffered(CONCURRENCY).collect().await;
        log.record(results.into_iter().collect::<Result<()>>());
    }
}

fn is_overdue(hub: &Hub, cluster: &ManagedCluster, timeout: Duration) -> bool {
    let namespace = cluster.metadata.namespace.as_deref().unwrap_or_default();
    hub.may_write(&cluster.spec.cluster_id)
        && cluster.ready().is_none_or(|ready| ready.status != "Unknown")
        && hub.heartbeats().time_since_heartbeat(namespace, clock::elapsed_ms()) >= timeout
}

async fn mark_unknown(hub: &Hub, cluster: &ManagedCluster, timeout: Duration) -> Result<()> {
    let namespace = cluster.namespace().unwrap_or_default();
    let name = cluster.name_any();
    // Read the Lease directly, because a broken watch also looks like missing heartbeats.
    let leases = Api::<Lease>::namespaced(hub.client.clone(), &namespace);
    if let Some(lease) = request("parent", "read an agent's Lease", leases.get_opt(names::AGENT_LEASE)).await? {
        cache::record_heartbeat(hub, &lease);
    }
    if !is_overdue(hub, cluster, timeout) {
        return Ok(());
    }
    let ready = json!({
        "type": READY,
        "status": "Unknown",
        "reason": "HeartbeatMissed",
        "message": format!("The agent has not renewed its Lease for {timeout:?}. Check its log in the child."),
        "lastTransitionTime": Time(Timestamp::now()),
    });
    let others = cluster.status.iter().flat_map(|status| &status.conditions).filter(|other| other.type_ != READY);
    let conditions: Vec<_> = others.map(|other| json!(other)).chain([ready]).collect();
    let mut status = json!({"conditions": conditions, "healthz": null, "livez": null, "readyz": null});
    if cluster.status.is_none() {
        // The status may have failed to parse because of this timestamp. Clear it so that the hub can read the new
        // condition.
        status["lastObservedTime"] = json!(null);
    }
    let patch = Patch::Merge(json!({"metadata": {"resourceVersion": cluster.resource_version()}, "status": status}));
    let clusters = Api::<ManagedCluster>::namespaced(hub.client.clone(), &namespace);
    match request("parent", "mark a silent cluster", clusters.patch_status(&name, &PatchParams::default(), &patch))
        .await
    {
        Ok(_) => warn!(cluster = cluster.spec.cluster_id, name, "the agent is silent; set Ready=Unknown"),
        Err(error) if matches!(error.status(), Some(404 | 409)) => {}
        Err(error) => return Err(error.into()),
    }
    Ok(())
}
