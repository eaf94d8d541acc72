//! Users and controllers change the standby during replication. Both clusters have a node.

mod autoscaler;
mod belongings;
mod deferred;
mod finalizer;
mod operator;
mod people;
mod rollouts;
mod volumes;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use etcd_sync_core::etcd::kv::{Event, Revision, printable};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::kube::{ControlPlane, KubePair, Kwok, NODE, PairOptions};
use serde_json::{Value, json};

/// Timeout for a repair. Most are immediate, but test machines are slow.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(30);
/// A repair must stay stable for this long, to catch delayed controller reactions.
const STABLE_PERIOD: Duration = Duration::from_secs(8);

/// Starts a pair with a kwok node in each cluster.
async fn pair(options: PairOptions) -> Result<(KubePair, [Kwok; 2])> {
    let pair = KubePair::start(options).await?;
    let (one, other) = tokio::try_join!(Kwok::start(&pair.primary), Kwok::start(&pair.standby))?;
    Ok((pair, [one, other]))
}

/// An object whose `app` label is its name.
fn object(version: &str, kind: &str, namespace: &str, name: &str, spec: Value) -> Value {
    let metadata = json!({"name": name, "namespace": namespace, "labels": {"app": name}});
    json!({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec})
}

/// The template of a pod that runs on the node.
fn template(app: &str, restart: &str) -> Value {
    let container = json!({"name": "main", "image": "registry.example.com/app:1"});
    json!({
        "metadata": {"labels": {"app": app}},
        "spec": {"nodeName": NODE, "containers": [container], "restartPolicy": restart},
    })
}

fn deployment(namespace: &str, name: &str, replicas: usize) -> Value {
    let selector = json!({"matchLabels": {"app": name}});
    let spec = json!({"replicas": replicas, "selector": selector, "template": template(name, "Always")});
    object("apps/v1", "Deployment", namespace, name, spec)
}

/// Waits until every pod's owner exists.
async fn every_pod_has_its_owner(plane: &ControlPlane) -> Result<()> {
    let list = async |api_path: &str| -> Result<Vec<Value>> {
        let mut found = plane.api().need(api_path).await?;
        Ok(found["items"].as_array_mut().map(std::mem::take).unwrap_or_default())
    };
    await_until("every pod of the standby has its owner", REPAIR_TIMEOUT, || async {
        let pods = list("/api/v1/pods").await?;
        let mut owners = BTreeSet::new();
        for api_path in ["apps/v1/replicasets", "apps/v1/statefulsets", "apps/v1/daemonsets", "batch/v1/jobs"] {
            let found = list(&format!("/apis/{api_path}")).await?;
            owners.extend(found.iter().filter_map(|owner| owner["metadata"]["uid"].as_str()).map(str::to_owned));
        }
        let orphans = pods.iter().map(|pod| &pod["metadata"]).filter(|meta| {
            let owner = meta["ownerReferences"][0]["uid"].as_str();
            meta["deletionTimestamp"].is_null() && !owner.is_some_and(|owner| owners.contains(owner))
        });
        let orphans: Vec<String> = orphans.map(|meta| format!("{}/{}", meta["namespace"], meta["name"])).collect();
        Ok((!orphans.is_empty()).then(|| format!("{} of {} have none: {orphans:?}", orphans.len(), pods.len())))
    })
    .await
}

/// Waits until a deep check finds no missed, surplus or mismatched keys.
async fn await_no_differences(pair: &KubePair) -> Result<()> {
    await_until("the standby is the primary's copy", REPAIR_TIMEOUT, || async {
        let report = pair.check(&["--deep"]).await?;
        let differs = ["missed", "surplus", "mismatched"].iter().any(|count| report[*count] != 0);
        let keys = report["details"].as_array().into_iter().flatten();
        let keys = keys.map(|one| format!("{} {}", one["difference"], one["key"]));
        Ok(differs.then(|| keys.collect::<Vec<_>>().join(", ")))
    })
    .await
}

/// The keys that contain `text` and were deleted on the standby after revision `after`.
async fn deleted(pair: &KubePair, after: Revision, text: &str) -> Result<Vec<String>> {
    let history = pair.link.standby_history(after + 1).await?;
    let deletions = history.iter().filter(|event| matches!(event, Event::Delete { .. }));
    Ok(deletions.map(|event| printable(event.key())).filter(|key| key.contains(text)).collect())
}
