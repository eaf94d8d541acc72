//! Every program shows the same workloads after a promotion, until they are ready.

use anyhow::{Result, ensure};
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_core::link::trial_pods;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::terminal::Terminal;
use serde_json::{Value, json};

use super::switches::FORCED;
use super::{API_SERVER, object, owned_pod, start_pair, status, stream};

const POD: &str = "/registry/pods/shop/orders-0";

fn pod(status: Value) -> Result<String> {
    let mut pod: Value = serde_json::from_str(&owned_pod("StatefulSet", "StatefulSet-orders"))?;
    pod["metadata"]["ownerReferences"][0]["controller"] = json!(true);
    pod["status"] = status;
    Ok(pod.to_string())
}

#[tokio::test]
async fn interrupted_watch_ends_the_run_and_status_and_monitor_go_on() -> Result<()> {
    let link = start_pair().await?;
    let mut orders = object("apps/v1", "StatefulSet", "orders");
    orders["spec"] = json!({"replicas": 1});
    orders["status"] = json!({"readyReplicas": 1});
    link.primary.put("/registry/statefulsets/shop/orders", orders.to_string()).await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    link.standby.put_leased(API_SERVER, "").await?;
    link.standby.put("/registry/minions/node-1", object("v1", "Node", "node-1").to_string()).await?;
    link.standby.put(POD, pod(json!({"phase": "Pending"}))?).await?;
    let mut event = object("v1", "Event", "orders-0.1");
    event["involvedObject"] = json!({"uid": "Pod-pod"});
    event["reason"] = json!("FailedAttachVolume");
    event["message"] = json!("the disk is in use");
    link.standby.put("/registry/events/shop/orders-0.1", event.to_string()).await?;
    ensure!(status(&link).await?["workloads"].is_null());

    let folder = tempfile::tempdir()?;
    let journal = format!("--journal-folder={}", folder.path().display());
    let flags = link.flags(&[&FORCED[..], &[&journal]].concat());
    let mut failover = Terminal::start(&[vec!["failover".to_owned()], flags].concat())?;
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

    link.standby.put(POD, pod(json!({"conditions": [{"type": "Ready", "status": "True"}]}))?).await?;
    await_true("the start has ended", WAIT_TIMEOUT, || async { Ok(wanted().await.is_some_and(f64::is_nan)) }).await?;
    link.standby.delete(POD).await?;
    ensure!(status(&link).await?["workloads"].is_null());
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
