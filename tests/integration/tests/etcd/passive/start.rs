//! Every program shows the same workloads after a promotion, until they are ready.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_core::link::trial_pods;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::terminal::Terminal;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::switches::{FORCED, run};
use super::{API_SERVER, controlled_pod, object, start_pair, status, stream};

const POD: &str = "/registry/pods/shop/orders-0";

/// A little more than the time after which a start gives up on lasting causes.
const SETTLED: Duration = Duration::from_secs(35);

fn pod(status: Value) -> Result<String> {
    controlled_pod("StatefulSet", "orders", status)
}

fn ready_pod() -> Result<String> {
    pod(json!({"conditions": [{"type": "Ready", "status": "True"}]}))
}

/// Starts a pair with one workload, whose standby has an API server and a node.
async fn start_pair_with_workload() -> Result<Link> {
    let link = start_pair().await?;
    let mut orders = object("apps/v1", "StatefulSet", "orders");
    orders["spec"] = json!({"replicas": 1});
    orders["status"] = json!({"readyReplicas": 1});
    link.primary.put("/registry/statefulsets/shop/orders", orders.to_string()).await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    link.standby.put_leased(API_SERVER, "").await?;
    link.standby.put("/registry/minions/node-1", object("v1", "Node", "node-1").to_string()).await?;
    Ok(link)
}

fn start_failover(link: &Link, folder: &Path) -> Result<Terminal> {
    let journal = format!("--journal-folder={}", folder.display());
    let flags = link.flags(&[&FORCED[..], &[&journal]].concat());
    Terminal::start(&[vec!["failover".to_owned()], flags].concat())
}

#[tokio::test]
async fn interrupted_watch_ends_the_run_and_status_and_monitor_go_on() -> Result<()> {
    let link = start_pair_with_workload().await?;
    link.standby.put(POD, pod(json!({"phase": "Pending"}))?).await?;
    let mut event = object("v1", "Event", "orders-0.1");
    event["involvedObject"] = json!({"uid": "Pod-pod"});
    event["reason"] = json!("FailedAttachVolume");
    event["message"] = json!("the disk is in use");
    link.standby.put("/registry/events/shop/orders-0.1", event.to_string()).await?;
    ensure!(status(&link).await?["workloads"].is_null());

    let folder = tempfile::tempdir()?;
    let mut failover = start_failover(&link, folder.path())?;
    failover.wait_for("0 of 1 workload ready, 1 starting (Ctrl-C ends the wait)", WAIT_TIMEOUT).await?;
    failover.interrupt()?;
    let (ended, shown) = failover.wait(WAIT_TIMEOUT).await?;
    ensure!(
        ended.code() == Some(3) && shown.contains("volume: StatefulSet shop/orders (the disk is in use)"),
        "{shown}"
    );
    ensure!(link.standby.get(&link.keys.open_run).await?.is_none());

    let group = json!({"cause": "volume", "message": "the disk is in use", "count": 1, "workloads": ["StatefulSet shop/orders"]});
    ensure!(status(&link).await?["workloads"]["notReady"] == json!([group]));
    let monitor = link.monitor(&[])?;
    let wanted = || monitor.metric("etcd_sync_monitor_starting_workloads{state=\"wanted\"}");
    await_true("the monitor counts the workload", WAIT_TIMEOUT, || async { Ok(wanted().await == Some(1.0)) }).await?;
    let (_, state) = monitor.http("/api/state").await?;
    ensure!(state.contains("StatefulSet shop/orders") && !state.contains("the disk is in use"), "{state}");

    link.standby.put(POD, ready_pod()?).await?;
    await_true("the start has ended", WAIT_TIMEOUT, || async { Ok(wanted().await.is_some_and(f64::is_nan)) }).await?;
    link.standby.delete(POD).await?;
    ensure!(status(&link).await?["workloads"].is_null());
    Ok(())
}

#[tokio::test]
async fn failover_waits_for_the_node_that_an_autoscaler_adds() -> Result<()> {
    let link = start_pair_with_workload().await?;
    let autoscaler = object("v1", "ConfigMap", "cluster-autoscaler-status");
    link.standby.put("/registry/configmaps/kube-system/cluster-autoscaler-status", autoscaler.to_string()).await?;
    link.standby.put(POD, pod(json!({"phase": "Pending"}))?.replace("node-1", "")).await?;
    let folder = tempfile::tempdir()?;
    let failover = start_failover(&link, folder.path())?;
    failover.wait_for("0 of 1 workload ready, 1 unschedulable", WAIT_TIMEOUT).await?;
    tokio::time::sleep(SETTLED).await;
    link.standby.put(POD, ready_pod()?).await?;
    let (_, shown) = failover.wait(WAIT_TIMEOUT).await?;
    ensure!(shown.contains("1 of 1 workload ready"), "{shown}");
    Ok(())
}

#[tokio::test]
async fn check_of_the_pods_ends_at_the_limit_and_stays_due() -> Result<()> {
    let link = start_pair_with_workload().await?;
    link.standby.put(POD, ready_pod()?).await?;
    let output = run(&link, "failover", None, &FORCED).await?;
    ensure!(output.is_complete(), "{output:?}");
    let mut injector = object("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration", "mesh");
    let rule = json!({"operations": ["CREATE"], "apiGroups": [""], "resources": ["pods"]});
    let service = json!({"namespace": "mesh", "name": "mesh"});
    injector["webhooks"] = json!([{"rules": [rule], "clientConfig": {"service": service}}]);
    link.standby.put("/registry/mutatingwebhookconfigurations/mesh", injector.to_string()).await?;
    link.standby.put(&link.keys.staged_start, "").await?;

    let silent_server = TcpListener::bind("127.0.0.1:0").await?;
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "a",
        "clusters": [{"name": "a", "cluster": {"server": format!("http://{}", silent_server.local_addr()?)}}],
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "users": [{"name": "a", "user": {}}],
    });
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, kubeconfig.to_string())?;
    let api_server = format!("--standby-kubeconfig={}", file.path().display());
    let output = link.run("activate", &[&api_server, "--start-timeout=1s"]).await?;
    ensure!(output.contains_text("Not checked the start ended before the last check"), "{output:?}");
    ensure!(link.standby.get(&link.keys.staged_start).await?.is_some());
    Ok(())
}

#[tokio::test]
async fn synchronizer_removes_the_trial_pods_of_a_killed_drill() -> Result<()> {
    let link = start_pair().await?;
    let mut trial = object("v1", "Pod", "trial");
    trial["metadata"]["labels"] = json!({trial_pods::LABEL: "true"});
    let [expired, current] = [UnixMs(1_000), UnixMs(now_ms().get() + 3_600_000)]
        .map(|expires| format!("/registry/pods/shop/{}", trial_pods::name(expires, 0)));
    for key in [&expired, &current] {
        link.standby.put(key, trial.to_string()).await?;
    }
    let _daemon = stream(&link, &[]).await?;
    await_true("the pod is removed", WAIT_TIMEOUT, || async { Ok(link.standby.get(&expired).await?.is_none()) })
        .await?;
    ensure!(link.standby.get(&current).await?.is_some());
    Ok(())
}
