//! Alauda Container Platform, as the etcds show it. `kubernetes::platform` and `charts::platform` add a controller.

mod gate;
mod installation;
mod objects;
mod old_primary;
mod rules;
mod workload_clusters;

use anyhow::Result;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::link::Link;
use serde_json::{Value, json};

use crate::passive::stream;
use crate::passive::switches::{FORCED, run};

const CLUSTERS: &str = "cluster.x-k8s.io/clusters";
const MACHINES: &str = "cluster.x-k8s.io/machines";
const POOLS: &str = "infrastructure.cluster.x-k8s.io/machineinventorypools";
const INVENTORIES: &str = "elemental.cattle.io/machineinventories";
const SECRETS: &str = "secrets";

/// The key of an object in the platform's namespace.
fn key(directory: &str, name: &str) -> String {
    format!("/registry/{directory}/cpaas-system/{name}")
}

async fn put(cluster: &Cluster, key: &str, object: Value) -> Result<()> {
    cluster.put(key, value(cluster, key, object)).await.map(drop)
}

/// The stored form of an object with these fields. Its UID differs between the clusters.
fn value(cluster: &Cluster, key: &str, mut object: Value) -> String {
    let kind = if key.starts_with("/registry/secrets/") { "Secret" } else { "Object" };
    object["apiVersion"] = json!("v1");
    object["kind"] = json!(object["kind"].as_str().unwrap_or(kind));
    object["metadata"]["name"] = json!(key.rsplit('/').next());
    object["metadata"]["uid"] = json!(format!("{}{key}", cluster.endpoint(0)));
    object.to_string()
}

fn labelled(cluster: &str) -> Value {
    json!({"metadata": {"labels": {"cluster.x-k8s.io/cluster-name": cluster}}})
}

/// Starts two clusters with the platform. The primary also has an application.
async fn start_pair() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for cluster in [&link.primary, &link.standby] {
        for namespace in ["kube-system", "kube-public", "cpaas-system"] {
            put(cluster, &format!("/registry/namespaces/{namespace}"), json!({"kind": "Namespace"})).await?;
        }
        put(cluster, &key("deployments", "sentry"), json!({})).await?;
    }
    put(&link.primary, "/registry/namespaces/shop", json!({"kind": "Namespace"})).await?;
    Ok(link)
}
