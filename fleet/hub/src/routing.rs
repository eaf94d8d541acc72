//! Leads the API server to the leader: its pod gets the label that the hub's Service selects, and the APIServices get its
//! certificate if that is self-signed.

use std::future::pending;
use std::time::Duration;

use anyhow::Result;
use common_kube::request;
use etcd_sync_fleet_api::{MetadataOf, StateLog, Tolerant};
use etcd_sync_fleet_core::names::LEADER_LABEL;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::kube_aggregator::pkg::apis::apiregistration::v1::APIService;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;
use tokio::time::sleep;

use crate::api::GROUPS;
use crate::context::Hub;

const REPAIR_INTERVAL: Duration = Duration::from_secs(3);

/// Keeps both correct if `POD_NAME` is set. The pods are in `POD_NAMESPACE`, or else in `namespace`. Never returns.
pub async fn run(hub: &Hub, namespace: &str, self_signed: Option<&str>) {
    let Ok(own) = std::env::var("POD_NAME") else { return pending().await };
    let pods = Api::namespaced(hub.client.clone(), std::env::var("POD_NAMESPACE").as_deref().unwrap_or(namespace));
    let mut leading = hub.leading.subscribe();
    let mut log = StateLog::default();
    let mut certificate_log = StateLog::default();
    loop {
        let is_leader = *leading.borrow_and_update();
        let round = async {
            log.record(repair(&pods, &own, is_leader).await);
            if let Some(pem) = self_signed.filter(|_| is_leader) {
                certificate_log.record(publish_certificate(hub, pem).await);
            }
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

/// Makes the API server trust only this certificate. An APIService that turns verification off is left as it is.
async fn publish_certificate(hub: &Hub, pem: &str) -> Result<()> {
    let services = Api::<Tolerant<APIService>>::all(hub.client.clone());
    let bundle = Some(ByteString(pem.into()));
    for (group, version) in GROUPS {
        let name = format!("{version}.{group}");
        let what = format!("publish the hub's certificate in the APIService {name}");
        let spec = request("parent", &what, services.get_opt(&name)).await?.and_then(|found| found.object?.spec);
        if spec.is_some_and(|spec| spec.insecure_skip_tls_verify != Some(true) && spec.ca_bundle != bundle) {
            let patch = Patch::Merge(json!({"spec": {"caBundle": bundle}}));
            request("parent", &what, services.patch(&name, &PatchParams::default(), &patch)).await?;
        }
    }
    Ok(())
}
