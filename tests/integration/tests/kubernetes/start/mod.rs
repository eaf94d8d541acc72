//! A failover ends when the applications run, and a drill predicts that.

mod drill;
mod injector;
mod pod_identity;
mod webhooks;

use anyhow::{Context, Result};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::{NODE, STUCK, path};
use serde_json::{Value, json};

use crate::fixture::Site;

const FAILOVER: [&str; 2] = ["--yes", "--accept-unchecked"];

/// A workload whose pods kwok makes ready.
fn workload(kind: &str, namespace: &str, name: &str, replicas: usize) -> Value {
    let labels = json!({"app": name});
    let pod = json!({"nodeName": NODE, "containers": [{"name": "main", "image": format!("example.test/{name}")}]});
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    json!({
        "apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name, "namespace": namespace},
        "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template},
    })
}

/// A Deployment with one pod, whose status the test sets.
fn manual_deployment(namespace: &str, name: &str) -> Value {
    let mut deployment = workload("Deployment", namespace, name, 1);
    deployment["spec"]["template"]["metadata"]["labels"][STUCK] = json!("true");
    deployment
}

/// A Service for the workload with the same name.
fn service(namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "namespace": namespace},
        "spec": {"selector": {"app": name}, "ports": [{"port": 443}]},
    })
}

/// The pods that are not being deleted.
async fn pods(site: Site<'_>, namespace: &str) -> Result<Vec<Value>> {
    let list = site.plane.api().need(&format!("/api/v1/namespaces/{namespace}/pods")).await?;
    let live =
        list["items"].as_array().into_iter().flatten().filter(|pod| pod["metadata"]["deletionTimestamp"].is_null());
    let with_type = |mut pod: Value| {
        pod["apiVersion"] = json!("v1");
        pod["kind"] = json!("Pod");
        pod
    };
    Ok(live.cloned().map(with_type).collect())
}

async fn await_pods(site: Site<'_>, namespace: &str, count: usize) -> Result<Vec<Value>> {
    await_until(&format!("{namespace} has {count} pods on {}", site.name), WAIT_TIMEOUT, || async {
        let found = pods(site, namespace).await?.len();
        Ok((found != count).then(|| format!("it has {found}")))
    })
    .await?;
    pods(site, namespace).await
}

/// Sets the status of the only pod of a namespace, as its kubelet would.
async fn set_status(site: Site<'_>, namespace: &str, status: Value) -> Result<()> {
    set_pod_status(site, &await_pods(site, namespace, 1).await?[0], status).await
}

async fn set_pod_status(site: Site<'_>, pod: &Value, status: Value) -> Result<()> {
    site.plane.api().patch(&format!("{}/status", path(pod)?), &json!({"status": status})).await.map(drop)
}

fn ready() -> Value {
    let conditions = [json!({"type": "Ready", "status": "True"})];
    json!({"phase": "Running", "podIP": "10.244.0.9", "conditions": conditions, "containerStatuses": null})
}

fn waiting(reason: &str, image: &str) -> Value {
    let state = json!({"waiting": {"reason": reason}});
    let container =
        json!({"name": "main", "image": image, "imageID": "", "ready": false, "restartCount": 0, "state": state});
    json!({"containerStatuses": [container]})
}

/// Waits until the synchronizer has recorded that exactly this many workloads are not ready on the primary.
async fn await_unready_on_primary(standby: Site<'_>, count: usize) -> Result<()> {
    await_true(&format!("{count} workloads are recorded as not ready"), WAIT_TIMEOUT, || async {
        let Some(record) = standby.etcd.get("/etcd-sync/default/unready-workloads").await? else { return Ok(false) };
        let record: Value = serde_json::from_slice(&record.value)?;
        Ok(record["ready"].as_object().context("the record has no map")?.len() == count)
    })
    .await
}
