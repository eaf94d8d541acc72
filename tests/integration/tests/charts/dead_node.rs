//! A node without power, on which the chart's pods stay Terminating.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::kube::Api;
use serde_json::{Value, json};

use crate::NAMESPACE;

const NODE: &str = "dead";

/// Adds the node, with pods of an earlier installation.
pub async fn add(api: &Api) -> Result<()> {
    api.create(&json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": NODE}})).await?;
    for app in ["etcd-sync", "etcd-sync-monitor", "etcd-sync-console", "etcd-sync-bootstrap"] {
        strand_pod(api, app, json!({"labels": {"app": app}})).await?;
    }
    Ok(())
}

/// Gives each ReplicaSet of the chart a pod on the node.
pub async fn strand_pods_of_release(api: &Api) -> Result<()> {
    let selector = "labelSelector=app.kubernetes.io/name%3Detcd-sync";
    let sets = api.need(&format!("/apis/apps/v1/namespaces/{NAMESPACE}/replicasets?{selector}")).await?;
    let sets = sets["items"].as_array().context("a list has items")?;
    ensure!(!sets.is_empty(), "the chart has no ReplicaSet");
    for set in sets {
        let name = set["metadata"]["name"].as_str().context("a ReplicaSet has a name")?;
        let uid = &set["metadata"]["uid"];
        let owner =
            json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": name, "uid": uid, "controller": true});
        let labels = &set["spec"]["template"]["metadata"]["labels"];
        strand_pod(api, name, json!({"labels": labels, "ownerReferences": [owner]})).await?;
    }
    Ok(())
}

/// Creates a pod in the state in which the node controller leaves it: running, not ready, and being deleted.
async fn strand_pod(api: &Api, prefix: &str, membership: Value) -> Result<()> {
    let name = format!("{prefix}-{NODE}");
    let metadata = json!({"name": name, "namespace": NAMESPACE});
    let spec = json!({"nodeName": NODE, "containers": [{"name": "main", "image": "none"}]});
    api.create(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})).await?;
    let path = format!("/api/v1/namespaces/{NAMESPACE}/pods/{name}");
    api.delete(&path).await?;
    // A ReplicaSet would count a pod that is not being deleted yet.
    api.patch(&path, &json!({"metadata": membership})).await?;
    let status = json!({"status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "False"}]}});
    let pod = api.patch(&format!("{path}/status"), &status).await?;
    ensure!(pod["metadata"]["deletionTimestamp"].is_string(), "{name} is not Terminating");
    Ok(())
}
