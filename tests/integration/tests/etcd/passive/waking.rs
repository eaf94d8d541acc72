//! A promotion wakes the workloads with few writes, and never fills etcd with them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common_kms::Encryption;
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::{WAIT_TIMEOUT, default_scope};
use etcd_sync_harness::link::Link;
use etcd_sync_pair::Side;
use etcd_sync_pair::guards::Guards;
use serde_json::json;
use tokio::time::timeout;

use super::switches::{FORCED, run};
use super::{API_SERVER, controlled_pod, object, start_pair, start_pair_with, stream};

const REPLICA_SETS: &str = "/registry/replicasets/";
const WORKLOADS: usize = 200;
const WEBHOOK: &str = "/registry/mutatingwebhookconfigurations/mesh";
const WEBHOOK_DOWN: &str = "failed calling webhook \"mesh.example.com\"";
/// Half of the time for which pods may wait for a webhook.
const EARLY_END: Duration = Duration::from_secs(60);

/// Fails over with workloads of this size, which never get a pod. Returns the output, and the writes that woke them.
async fn fail_over(link: &Link, padding_bytes: usize) -> Result<(String, usize)> {
    for number in 0..WORKLOADS {
        let mut workload = object("apps/v1", "ReplicaSet", &format!("web-{number}"));
        workload["spec"] = json!({"replicas": 1, "padding": "x".repeat(padding_bytes)});
        link.primary.put(format!("{REPLICA_SETS}shop/web-{number}"), workload.to_string()).await?;
    }
    let _daemon = stream(link, &[]).await?;
    link.standby.put_leased(API_SERVER, "").await?;
    let before = link.standby.revision().await?;
    let output = run(link, "failover", None, &FORCED).await?;
    ensure!(output.is_complete(), "{output:?}");
    let history = link.standby_history(before + 1).await?;
    let writes = history.iter().filter(|event| event.key().starts_with(REPLICA_SETS.as_bytes())).count();
    Ok((format!("{}{}", output.stdout, output.stderr), writes))
}

#[tokio::test]
async fn workloads_that_get_no_pod_are_woken_about_once_and_urgent_tasks_do_not_wait() -> Result<()> {
    let (output, writes) = fail_over(&start_pair().await?, 0).await?;
    ensure!((WORKLOADS..WORKLOADS * 3 / 2).contains(&writes), "{writes} writes");
    ensure!(output.matches("NOW: Point").count() == 2 && output.contains("0 of 200 workloads ready"), "{output}");
    Ok(())
}

#[tokio::test]
async fn waking_stops_before_etcd_is_full() -> Result<()> {
    let link = start_pair_with(ClusterOptions { quota_bytes: Some(32 << 20), ..Default::default() }).await?;
    let (output, _) = fail_over(&link, 80 << 10).await?;
    ensure!(output.contains("must stay free"), "{output}");
    link.standby.put("/registry/configmaps/shop/new", "value").await.map(drop)
}

/// Creates a webhook, the ReplicaSet of its backend, and another one whose pods are refused for this reason.
async fn create_refused_workload(cluster: &Cluster, refusal: &str) -> Result<()> {
    let webhook = object("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration", "mesh");
    cluster.put(WEBHOOK, webhook.to_string()).await?;
    for (name, message) in [("backend", ""), ("web", refusal)] {
        let mut workload = object("apps/v1", "ReplicaSet", name);
        workload["spec"] = json!({"replicas": 1});
        workload["status"] = json!({"conditions": [{"type": "ReplicaFailure", "message": message}]});
        cluster.put(format!("{REPLICA_SETS}shop/{name}"), workload.to_string()).await?;
    }
    Ok(())
}

async fn await_waking(cluster: &Cluster, name: &str) -> Result<()> {
    let before = cluster.revision().await?;
    await_true(&format!("{name} is woken"), WAIT_TIMEOUT, || async {
        Ok(cluster.get(format!("{REPLICA_SETS}shop/{name}")).await?.is_some_and(|found| found.mod_revision > before))
    })
    .await
}

/// Gives the backend its pod, as its controller would.
async fn start_backend(cluster: &Cluster) -> Result<()> {
    await_waking(cluster, "backend").await?;
    let pod = controlled_pod("ReplicaSet", "backend", json!({}))?;
    cluster.put("/registry/pods/shop/backend", pod).await.map(drop)
}

#[tokio::test]
async fn waking_without_a_promotion_says_that_it_waits_for_a_webhook() -> Result<()> {
    let link = start_pair().await?;
    create_refused_workload(&link.primary, WEBHOOK_DOWN).await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    let webhook = link.primary.get(WEBHOOK).await?.context("no webhook")?;
    link.standby.put(format!("{WEBHOOK}-of-the-standby"), webhook.value).await?;
    link.standby.put_leased(API_SERVER, "").await?;
    let daemon = link.daemon(&["--run-namespace=shop"])?;
    start_backend(&link.standby).await.with_context(|| daemon.tail())?;
    daemon.wait_line("until the backend of a webhook runs", WAIT_TIMEOUT).await?;
    await_waking(&link.standby, "web").await?;
    await_waking(&link.standby, "web").await
}

/// Checks that the waking does not use up its time for webhooks.
async fn ensure_early_end(refusal: &str, loses_role: bool) -> Result<()> {
    let link = start_pair().await?;
    create_refused_workload(&link.standby, refusal).await?;
    link.standby.put_leased(API_SERVER, "").await?;
    link.standby.put(&link.keys.role, "primary").await?;
    let etcd = link.standby.store(Side::Standby)?;
    let encryption = Encryption::none();
    let scope = default_scope()?;
    let guards = Guards::new(&etcd, &link.keys, &encryption, &scope);
    let rules = PodRules::all_running();
    let fence = [is_primary(&link.keys)];
    let waking = async {
        let ended = timeout(EARLY_END, Box::pin(guards.wake_workloads(&scope, &rules, &fence))).await;
        ended.context("the waking goes on")
    };
    let cluster = async {
        start_backend(&link.standby).await?;
        await_waking(&link.standby, "web").await?;
        if loses_role {
            link.standby.put(&link.keys.role, "standby").await?;
        }
        Ok(())
    };
    tokio::try_join!(waking, cluster).map(drop)
}

#[tokio::test]
async fn waking_waits_for_no_webhook_after_a_change_of_the_role() -> Result<()> {
    ensure_early_end(WEBHOOK_DOWN, true).await
}

#[tokio::test]
async fn waking_waits_for_no_webhook_if_a_quota_refuses_the_pods() -> Result<()> {
    ensure_early_end("exceeded quota: pods", false).await
}
