//! A verdict holds for the revision that it names, even if the clusters change while differences are examined.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::http;
use etcd_sync_harness::link::{Link, config_keys};
use etcd_sync_harness::load::load;
use serde_json::Value;

const MISSING: usize = 600;

/// A link without a synchronizer, whose standby lacks [`MISSING`] keys.
async fn start_link_with_missing_keys() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/secrets/team-a/first", "x").await?;
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let items: Vec<_> = config_keys(MISSING).into_iter().map(|key| (key.to_vec(), b"x".to_vec())).collect();
    load(&link.primary.client(), items, 4).await?;
    Ok(link)
}

async fn range_requests(cluster: &Cluster) -> Result<f64> {
    let port = cluster.endpoint(0).rsplit(':').next().context("the endpoint has a port")?.parse()?;
    let metrics = http::get(port, "/metrics", &[], WAIT_TIMEOUT).await?.body;
    let count = metrics.lines().find_map(|line| line.strip_prefix("etcd_mvcc_range_total "));
    Ok(count.context("etcd counts its range requests")?.parse()?)
}

/// Starts a monitor, and suspends it while its first comparison examines the missing keys one by one.
async fn suspended_monitor(link: &Link) -> Result<Daemon> {
    let before = range_requests(&link.primary).await?;
    let monitor = link.monitor(&["--check-interval=1d", "--deep-check-interval=0", "--check-keys-per-second=300"])?;
    await_true("the monitor examines keys", WAIT_TIMEOUT, || async {
        Ok(range_requests(&link.primary).await? > before + 150.0)
    })
    .await?;
    monitor.pause()?;
    Ok(monitor)
}

/// Compacts the primary, resumes the monitor and returns its first verdict.
async fn verdict_after_compaction(link: &Link, monitor: &Daemon) -> Result<Value> {
    link.primary.compact(link.primary.revision().await?).await?;
    monitor.resume()?;
    let path = "/check?last=1&format=json";
    await_true("the comparison ends", WAIT_TIMEOUT, || async { Ok(monitor.http(path).await?.0 == 200) }).await?;
    Ok(serde_json::from_str(&monitor.http(path).await?.1)?)
}

#[tokio::test]
async fn keys_replicated_during_comparison_are_not_reported_missing() -> Result<()> {
    let link = start_link_with_missing_keys().await?;
    let monitor = suspended_monitor(&link).await?;
    let revision = link.primary.put("/registry/secrets/team-a/last", "x").await?;
    let _daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let report = verdict_after_compaction(&link, &monitor).await?;
    ensure!(
        report["primaryRevision"] == revision,
        "the compaction did not interrupt it: {}",
        report["primaryRevision"]
    );
    ensure!(report["missed"] == 0 && report["consistent"] == true, "{} keys are missed", report["missed"]);
    ensure!(report["keysCompared"] == MISSING + 2, "{report:#}");
    Ok(())
}

#[tokio::test]
async fn unreplicated_key_written_during_comparison_is_reported_missing() -> Result<()> {
    let link = start_link_with_missing_keys().await?;
    let monitor = suspended_monitor(&link).await?;
    let key = "/registry/secrets/team-a/last";
    let revision = link.primary.put(key, "x").await?;
    let report = verdict_after_compaction(&link, &monitor).await?;
    ensure!(
        report["primaryRevision"] == revision,
        "the compaction did not interrupt it: {}",
        report["primaryRevision"]
    );
    let missed = report["localMissedKeys"].as_array().context("the report lists keys")?;
    ensure!(missed.len() == MISSING + 1 && missed.contains(&key.into()), "{} keys are missed", missed.len());
    Ok(())
}
