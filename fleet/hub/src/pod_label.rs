//! Labels the leader's pod, so that the hub's Service sends traffic only to it.

use std::future::pending;
use std::time::Duration;

use anyhow::Result;
use common_kube::request;
use etcd_sync_fleet_api::{MetadataOf, StateLog};
use etcd_sync_fleet_core::names::LEADER_LABEL;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;
use tokio::time::sleep;

use crate::context::Hub;

const REPAIR_INTERVAL: Duration = Duration::from_secs(3);

/// Keeps the label correct if `POD_NAME` is set. The pods are in `POD_NAMESPACE`, or else in `namespace`. Never returns.
pub async fn run(hub: &Hub, namespace: &str) {
    let Ok(own) = std::env::var("POD_NAME") else { return pending().await };
    let pods = Api::namespaced(hub.client.clone(), std::env::var("POD_NAMESPACE").as_deref().unwrap_or(namespace));
    let mut leading = hub.leading.subscribe();
    let mut log = StateLog::default();
    loop {
        let is_leader = *leading.borrow_and_update();
        let round = async {
            log.record(repair(&pods, &own, is_leader).await);
            sleep(REPAIR_INTERVAL).await;
        };
        tokio::select! {
            () = round => {}
            _ = leading.changed() => {}
        }
    }
}

/// Sets or removes this pod's leader label. The leader also removes it from other pods, because a crashed leader
/// cannot.
async fn repair(pods: &Api<MetadataOf<Pod>>, own: &str, is_leader: bool) -> Result<()> {
    let selector = ListParams::default().labels(&format!("{LEADER_LABEL}=true"));
    let labelled_pods = request("parent", "list the hub's pods", pods.list(&selector)).await?;
    let labelled_pods: Vec<String> = labelled_pods.iter().map(ResourceExt::name_any).collect();
    if labelled_pods.iter().any(|name| name == own) != is_leader {
        set_label(pods, own, is_leader).await?;
    }
    for other in labelled_pods.iter().filter(|name| is_leader && *name != own) {
        set_label(pods, other, false).await?;
    }
    Ok(())
}

async fn set_label(pods: &Api<MetadataOf<Pod>>, name: &str, is_leader: bool) -> Result<()> {
    let patch = Patch::Merge(json!({"metadata": {"labels": {LEADER_LABEL: is_leader.then_some("true")}}}));
    request("parent", &format!("label the pod {name}"), pods.patch(name, &PatchParams::default(), &patch)).await?;
    Ok(())
}
