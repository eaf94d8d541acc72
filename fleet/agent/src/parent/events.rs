//! Publishes the failures to reach the parent as Events in the child. The parent cannot show them.

use std::time::Duration;

use common_kube::Cluster;
use etcd_sync_fleet_api::{StateLog, publish_event, warning};
use etcd_sync_fleet_core::names;
use k8s_openapi::api::core::v1::ObjectReference;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The shortest time between two Events.
const PAUSE: Duration = Duration::from_secs(10);
/// How often a lasting failure is published again, because Events expire after an hour by default.
const REPEAT_INTERVAL: Duration = Duration::from_mins(30);

/// Publishes each failure on the agent's Lease, whose UID is the cluster's ID. Returns when the sender is dropped.
pub async fn publish_failures(
    child: &Cluster,
    namespace: &str,
    cluster_id: String,
    mut failures: watch::Receiver<Option<String>>,
) {
    let lease = ObjectReference {
        api_version: Some("coordination.k8s.io/v1".into()),
        kind: Some("Lease".into()),
        namespace: Some(namespace.into()),
        name: Some(names::AGENT_LEASE.into()),
        uid: Some(cluster_id),
        ..ObjectReference::default()
    };
    let mut log = StateLog::default();
    while !matches!(timeout(REPEAT_INTERVAL, failures.changed()).await, Ok(Err(_))) {
        let Some(note) = failures.borrow_and_update().clone() else { continue };
        let event = warning("NotConnected", "Connect", &note);
        if log.record(publish_event("child", child.client(), "etcd-sync-agent", &lease, event).await).is_none() {
            failures.mark_changed();
        }
        sleep(PAUSE).await;
    }
}
