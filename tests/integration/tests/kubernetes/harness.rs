//! Tests of the harness's control planes, on both Kubernetes releases.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::{ControlPlane, PlaneOptions, path};
use etcd_sync_harness::tools::{EtcdVersion, KubernetesVersion};
use serde_json::json;

#[tokio::test]
async fn control_plane_serves_collects_garbage_and_restarts() -> Result<()> {
    check_control_plane(KubernetesVersion::default(), EtcdVersion::V3_6).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn control_plane_serves_collects_garbage_and_restarts_1_34() -> Result<()> {
    check_control_plane(KubernetesVersion::V1_34, EtcdVersion::V3_5).await
}

async fn check_control_plane(version: KubernetesVersion, etcd: EtcdVersion) -> Result<()> {
    let etcd = Cluster::start(ClusterOptions { version: etcd, ..ClusterOptions::default() }).await?;
    let plane = ControlPlane::start("lone", &etcd, PlaneOptions { version, ..PlaneOptions::default() }).await?;
    let api = plane.api();
    let served = api.need("/version").await?;
    ensure!(served["gitVersion"].as_str().is_some_and(|text| text.contains(version.line())), "{served}");

    api.create(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "apps"}})).await?;
    let owner = config_map("owner", &json!([]));
    let uid = api.create(&owner).await?["metadata"]["uid"].clone();
    let reference = json!([{"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid}]);
    let dependent = config_map("dependent", &reference);
    api.create(&dependent).await?;
    // Other tests rely on this mapping from objects to keys.
    let identities = api.identities().await?;
    ensure!(identities.get("/registry/configmaps/apps/owner").map(String::as_str) == uid.as_str());
    for key in identities.keys().filter(|key| !key.contains("/events/")) {
        ensure!(etcd.get(key).await?.is_some(), "there is no key {key}");
    }

    plane.kill_controllers()?;
    plane.kill_apiserver()?;
    plane.start_apiserver().await?;
    plane.start_controllers()?;
    api.delete(&path(&owner)?).await?;
    let dependent_path = path(&dependent)?;
    await_true("the dependent is collected", WAIT_TIMEOUT, || async { Ok(api.get(&dependent_path).await?.is_none()) })
        .await?;
    // The audit event is written shortly after the change becomes visible.
    await_until("the audit log has the event", WAIT_TIMEOUT, || async {
        let events = plane.audit()?;
        let event = events.iter().find(|event| event.is_collected()).context("nothing is collected")?;
        let is_dependent = (event.resource.as_str(), event.name.as_str()) == ("configmaps", "dependent");
        Ok((!is_dependent).then(|| format!("{event:?}")))
    })
    .await?;
    // A controller creates this ConfigMap asynchronously.
    await_until("only the cluster's own authorities are left", WAIT_TIMEOUT, || async {
        let names = plane.kubectl(&["get", "configmaps", "-n", "apps", "-o", "name"]).await?;
        Ok((names.trim() != "configmap/kube-root-ca.crt").then_some(names))
    })
    .await?;
    Ok(())
}

fn config_map(name: &str, owners: &serde_json::Value) -> serde_json::Value {
    let metadata = json!({"name": name, "namespace": "apps", "ownerReferences": owners});
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"key": "value"}})
}
