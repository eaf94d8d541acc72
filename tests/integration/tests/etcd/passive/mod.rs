//! A passive standby, as its etcd shows it. `kubernetes::passive` tests the same with real controllers.

mod activation;
mod definitions;
mod holds;
mod many_pods;
mod own_workloads;
mod pod_block;
mod pod_endings;
mod random;
mod reserve;
mod settings;
mod start;
pub mod switches;
mod undo;
mod waking;

use anyhow::{Context, Result};
use etcd_sync_core::etcd::kv::{Event, Revision, printable};
use etcd_sync_core::link::holds::HOLDER;
use etcd_sync_core::link::pod_block::keys as block_keys;
use etcd_sync_core::object::lease::Lease;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use serde_json::{Value, json};

const NAMESPACE: &str = "/registry/namespaces/shop";
const LEASE: &str = "/registry/leases/shop/operator";
/// A resource that acts outside the cluster, and a dependent of it.
const MACHINE: &str = "/registry/cluster.x-k8s.io/machines/shop/a";
const MACHINE_SECRET: &str = "/registry/secrets/shop/a";
const POD: &str = "/registry/pods/shop/operator";
/// The key that shows a running API server.
const API_SERVER: &str = "/registry/masterleases/192.0.2.1";

fn object(api_version: &str, kind: &str, name: &str) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "uid": format!("{kind}-{name}")}})
}

/// A Lease that a controller leads, with this duration.
fn leader(seconds: u64) -> Vec<u8> {
    Lease { holder: "pod".to_owned(), duration_seconds: Some(seconds), ..Lease::default() }.encode()
}

/// A Pod on node-1, with an owner of this kind.
fn pod(owner: &str) -> String {
    owned_pod(owner, "a")
}

fn owned_pod(owner: &str, uid: &str) -> String {
    let mut pod = object("v1", "Pod", "pod");
    pod["metadata"]["ownerReferences"] = json!([{"apiVersion": "apps/v1", "kind": owner, "name": "a", "uid": uid}]);
    pod["spec"] = json!({"nodeName": "node-1", "terminationGracePeriodSeconds": 1});
    pod.to_string()
}

/// A Pod with this status, whose controller is from [`object`].
fn controlled_pod(kind: &str, controller: &str, status: Value) -> Result<String> {
    let mut pod: Value = serde_json::from_str(&owned_pod(kind, &format!("{kind}-{controller}")))?;
    pod["metadata"]["ownerReferences"][0]["controller"] = json!(true);
    pod["status"] = status;
    Ok(pod.to_string())
}

/// Starts a pair whose primary runs an operator that manages one machine.
async fn start_pair() -> Result<Link> {
    start_pair_with(ClusterOptions::default()).await
}

async fn start_pair_with(standby: ClusterOptions) -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), standby).await?;
    for cluster in [&link.primary, &link.standby] {
        cluster.put("/registry/namespaces/kube-system", object("v1", "Namespace", "kube-system").to_string()).await?;
    }
    let machine = object("cluster.x-k8s.io/v1beta2", "Machine", "a");
    let mut secret = object("v1", "Secret", "a");
    secret["metadata"]["ownerReferences"] =
        json!([{"apiVersion": machine["apiVersion"], "kind": "Machine", "name": "a", "uid": "Machine-a"}]);
    for (key, value) in [(NAMESPACE, object("v1", "Namespace", "shop")), (MACHINE, machine), (MACHINE_SECRET, secret)] {
        link.primary.put(key, value.to_string()).await?;
    }
    link.primary.put(LEASE, leader(1)).await?;
    Ok(link)
}

/// Starts a synchronizer, and waits until it streams.
pub async fn stream(link: &Link, flags: &[&str]) -> Result<Daemon> {
    let daemon = link.daemon(flags)?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    Ok(daemon)
}

/// Rewrites a stopped pair as an earlier release left it. That of 0.7.0 has a list of the namespaces that run, and
/// older ones have no pod block.
async fn downgrade(link: &Link, run_namespaces: Option<&[&str]>) -> Result<()> {
    let mut checkpoint = json!(link.checkpoint().await?);
    if let Some(list) = run_namespaces {
        checkpoint["pods"] = json!({"run_namespaces": list});
    } else {
        checkpoint["format"] = 5.into();
        checkpoint.as_object_mut().context("no checkpoint")?.remove("pods");
        for key in block_keys("/registry/") {
            link.standby.delete(key).await?;
        }
    }
    link.standby.put(&link.keys.checkpoint, checkpoint.to_string()).await.map(drop)
}

/// Makes a pair as release 0.6.0 did.
async fn begin_without_pod_block(link: &Link) -> Result<()> {
    stream(link, &["--run-namespace=*"]).await?.terminate(WAIT_TIMEOUT).await?;
    downgrade(link, None).await
}

/// Creates a Deployment, and with `has_pod` its Pod. Objects with the same UID are copies of each other.
async fn deploy(cluster: &Cluster, namespace: &str, uid: &str, has_pod: bool) -> Result<()> {
    let mut workload = object("apps/v1", "Deployment", "a");
    workload["metadata"]["uid"] = json!(uid);
    cluster.put(format!("/registry/deployments/{namespace}/a"), workload.to_string()).await?;
    if has_pod {
        cluster.put(format!("/registry/pods/{namespace}/a"), owned_pod("Deployment", uid)).await?;
    }
    Ok(())
}

async fn create_namespace(cluster: &Cluster, name: &str, uid: &str) -> Result<()> {
    let mut namespace = object("v1", "Namespace", name);
    namespace["metadata"]["uid"] = json!(uid);
    cluster.put(format!("/registry/namespaces/{name}"), namespace.to_string()).await.map(drop)
}

async fn is_held(cluster: &Cluster, key: &str) -> Result<bool> {
    let lease = cluster.get(key).await?.and_then(|stored| Lease::decode(&stored.value));
    Ok(lease.is_some_and(|lease| lease.holder == HOLDER))
}

async fn await_hold(cluster: &Cluster, key: &str, expected: bool) -> Result<()> {
    let what = format!("{key} {} a hold", if expected { "has" } else { "lacks" });
    await_true(&what, WAIT_TIMEOUT, || async { Ok(is_held(cluster, key).await? == expected) }).await
}

/// The namespaces that the pod block exempts, or `None` unless the cluster has the whole block.
async fn exempt_namespaces(cluster: &Cluster) -> Result<Option<Vec<String>>> {
    let [policy, binding] = block_keys("/registry/");
    let Some((policy, _)) = cluster.get(policy).await?.zip(cluster.get(binding).await?) else { return Ok(None) };
    let policy: Value = serde_json::from_slice(&policy.value)?;
    let names = &policy["spec"]["matchConstraints"]["namespaceSelector"]["matchExpressions"][0]["values"];
    Ok(Some(serde_json::from_value(names.clone())?))
}

/// Whether the pod block refuses pods in a namespace, which it exempts by its name or by its UID.
async fn is_blocked(cluster: &Cluster, namespace: &str) -> Result<bool> {
    if exempt_namespaces(cluster).await?.is_none_or(|exempt| exempt.iter().any(|name| name == namespace)) {
        return Ok(false);
    }
    let Some(stored) = cluster.get(format!("/registry/namespaces/{namespace}")).await? else { return Ok(true) };
    let uid = serde_json::from_slice::<Value>(&stored.value)?["metadata"]["uid"].to_string();
    let policy = cluster.get(&block_keys("/registry/")[0]).await?.context("the policy is gone")?;
    let policy: Value = serde_json::from_slice(&policy.value)?;
    Ok(!policy["spec"]["validations"][0]["expression"].as_str().is_some_and(|rule| rule.contains(&uid)))
}

/// Waits until the synchronizer has finished any change of the guards.
async fn await_settled(link: &Link) -> Result<()> {
    await_true("the pods may start again", WAIT_TIMEOUT, || async {
        Ok(link.checkpoint().await?.is_some_and(|found| !found.pods.is_restarting))
    })
    .await
}

/// The revision of the first change of `key` in a history that is a put, or a deletion.
fn first_change(history: &[Event], key: impl AsRef<[u8]>, is_put: bool) -> Result<Revision> {
    let key = key.as_ref();
    let found = history.iter().find(|event| event.key() == key && event.value().is_some() == is_put);
    Ok(found.with_context(|| format!("{} has not changed", printable(key)))?.revision())
}

/// Whether the operator is held, and its objects wait.
async fn is_passive(link: &Link, cluster: &Cluster) -> Result<bool> {
    for key in [MACHINE, MACHINE_SECRET] {
        let entry = cluster.get(link.keys.waiting_entry(key.as_bytes())).await?;
        if cluster.get(key).await?.is_some() || entry.is_none() {
            return Ok(false);
        }
    }
    is_held(cluster, LEASE).await
}

/// Whether the operator can run, and its objects are live.
async fn is_acting(cluster: &Cluster) -> Result<bool> {
    let is_live = cluster.get(MACHINE).await?.is_some() && cluster.get(MACHINE_SECRET).await?.is_some();
    Ok(is_live && !is_held(cluster, LEASE).await?)
}

/// Writes the role and the record of a promotion, as a command does that is killed right after it.
async fn promote_by_hand(link: &Link) -> Result<()> {
    let checkpoint = link.checkpoint().await?.context("no checkpoint")?;
    let promotion = json!({
        "format": 1, "run": "by-hand", "how": "failover", "primary": checkpoint.primary, "revision": checkpoint.revision,
        "offset": 0, "atMs": 1,
    });
    link.standby.put(&link.keys.promotion, promotion.to_string()).await?;
    link.standby.put(&link.keys.role, "primary").await.map(drop)
}

async fn status(link: &Link) -> Result<Value> {
    Ok(serde_json::from_str(&link.run("status", &["-o=json"]).await?.stdout)?)
}
