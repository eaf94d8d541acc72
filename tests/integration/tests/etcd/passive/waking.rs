//! A promotion wakes the workloads with few writes, and never fills etcd with them.

use anyhow::{Result, ensure};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::link::Link;
use serde_json::json;

use super::switches::{FORCED, run};
use super::{API_SERVER, object, start_pair, start_pair_with, stream};

const REPLICA_SETS: &str = "/registry/replicasets/";
const WORKLOADS: usize = 200;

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
