//! The standby's etcd is restored or rebuilt while the programs run.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready, config_keys};
use etcd_sync_harness::terminal::Terminal;
use tempfile::TempDir;

async fn fill(cluster: &Cluster, range: std::ops::Range<usize>, value: &str) -> Result<()> {
    for key in &config_keys(range.end)[range] {
        cluster.put(key, value).await?;
    }
    Ok(())
}

#[tokio::test]
async fn restored_standby_pauses_and_reports_checkpoint_time() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let folder = tempfile::tempdir()?;
    fill(&link.primary, 0..30, "first").await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let snapshot = folder.path().join("snapshot.db");
    link.standby.snapshot_save(&snapshot).await?;
    fill(&link.primary, 30..40, "later").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    link.standby.restore_in_place(&snapshot).await?;
    let daemon = link.daemon(&[])?;
    await_ready(&daemon, 503, "the standby's etcd was restored from a backup", WAIT_TIMEOUT)
        .await
        .with_context(|| daemon.tail())?;
    await_ready(&daemon, 503, "If this cluster was promoted since then, do not replicate into it", WAIT_TIMEOUT)
        .await?;
    ensure!(link.difference().await?.missed.len() == 10, "it streamed into it");
    Ok(())
}

#[tokio::test]
async fn approval_stays_valid_while_the_restored_cluster_takes_writes() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let folder = tempfile::tempdir()?;
    fill(&link.primary, 0..3, "first").await?;
    // The restored Raft log stays shorter than this one until the end of the test.
    for _ in 0..200 {
        link.standby.put("/heartbeat", "").await?;
    }
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let snapshot = folder.path().join("snapshot.db");
    link.standby.snapshot_save(&snapshot).await?;
    link.standby.restore_in_place(&snapshot).await?;
    let daemon = link.daemon(&[])?;
    let request = async || anyhow::Ok(link.standby.get(&link.keys.approval_request).await?.map(|kv| kv.value));
    await_true("an approval is requested", WAIT_TIMEOUT, || async { Ok(request().await?.is_some()) }).await?;

    let mut terminal = Terminal::start(&[vec!["accept".to_owned()], link.flags(&[])].concat())?;
    terminal.wait_for("to approve this", WAIT_TIMEOUT).await?;
    let shown = request().await?;
    await_true("the request is renewed", WAIT_TIMEOUT, || async { Ok(request().await? != shown) }).await?;
    terminal.type_line("standby-restored")?;
    let (status, printed) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(status.success(), "{printed}");
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await.map(drop)
}

/// Flags for a cluster rebuilt at the same endpoints. etcd's cluster ID is a hash of the members and the token.
const OTHER_ID: &[&str] = &["--initial-cluster-token=rebuilt"];
const SAME_ID: &[&str] = &[];

/// A pair in sync with a running daemon, and a snapshot of the standby when it was empty.
async fn start_link_with_empty_standby_snapshot() -> Result<(Link, Daemon, TempDir)> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let folder = tempfile::tempdir()?;
    link.standby.snapshot_save(&folder.path().join("snapshot.db")).await?;
    fill(&link.primary, 0..30, "first").await?;
    let daemon = link.daemon(&["--leader-ttl=10s"])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    Ok((link, daemon, folder))
}

/// Waits until the process exits with the reason. The restarted pod then validates the new cluster.
async fn await_exit_for_replaced_cluster(daemon: &Daemon, side: &str) -> Result<()> {
    let status = daemon.wait(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    ensure!(status.code() == Some(2), "{status:?}: {}", daemon.tail());
    let text = format!("the {side}'s endpoints lead to another cluster now");
    ensure!(daemon.lines().iter().any(|line| line.contains(&text)), "{}", daemon.tail());
    Ok(())
}

#[tokio::test]
async fn standby_rebuilt_with_new_cluster_id_is_filled_again_after_daemon_restart() -> Result<()> {
    let (link, daemon, folder) = start_link_with_empty_standby_snapshot().await?;
    let candidate = link.daemon(&["--leader-ttl=10s"])?;
    candidate.wait_line("waiting behind another leader", WAIT_TIMEOUT).await?;
    link.standby.restore_in_place_with(&folder.path().join("snapshot.db"), OTHER_ID).await?;
    await_exit_for_replaced_cluster(&daemon, "standby").await?;
    await_exit_for_replaced_cluster(&candidate, "standby").await?;
    ensure!(link.difference().await?.missed.len() == 30, "it was written by a process that knew the old one");
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn a_standby_rebuilt_with_the_same_cluster_id_is_filled_again() -> Result<()> {
    let (link, daemon, folder) = start_link_with_empty_standby_snapshot().await?;
    link.standby.restore_in_place_with(&folder.path().join("snapshot.db"), SAME_ID).await?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    ensure!(daemon.exited()?.is_none());
    Ok(())
}

/// A restored standby needs approval even if its cluster ID changed.
#[tokio::test]
async fn standby_restored_with_new_cluster_id_needs_approval() -> Result<()> {
    let (link, daemon, folder) = start_link_with_empty_standby_snapshot().await?;
    let snapshot = folder.path().join("later.db");
    link.standby.snapshot_save(&snapshot).await?;
    fill(&link.primary, 30..40, "later").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    link.standby.restore_in_place_with(&snapshot, OTHER_ID).await?;
    await_exit_for_replaced_cluster(&daemon, "standby").await?;
    let daemon = link.daemon(&[])?;
    await_ready(&daemon, 503, "the standby's etcd was restored from a backup", WAIT_TIMEOUT)
        .await
        .with_context(|| daemon.tail())?;
    ensure!(link.difference().await?.missed.len() == 10, "it streamed into it");
    Ok(())
}

#[tokio::test]
async fn monitor_exits_when_cluster_is_rebuilt_and_works_after_restart() -> Result<()> {
    let (link, daemon, folder) = start_link_with_empty_standby_snapshot().await?;
    let monitor = link.monitor(&[])?;
    await_ready(&monitor, 200, "", WAIT_TIMEOUT).await?;
    monitor.wait_line("check: consistent", WAIT_TIMEOUT).await?;
    let snapshot = folder.path().join("primary.db");
    link.primary.snapshot_save(&snapshot).await?;
    link.primary.restore_in_place_with(&snapshot, OTHER_ID).await?;
    await_exit_for_replaced_cluster(&monitor, "primary").await?;
    // After approval, the daemon and a newly started monitor use the new primary.
    await_ready(&daemon, 503, "but this pair was made with cluster", WAIT_TIMEOUT).await?;
    let monitor = link.monitor(&[])?;
    let file = folder.path().join("saved.jsonl");
    let output = link.run("accept", &[&format!("--backup={}", file.display()), "--yes"]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    link.await_equal(WAIT_TIMEOUT).await?;
    await_until("the monitor has a verdict", WAIT_TIMEOUT, || async {
        let (_, body) = monitor.http("/check").await?;
        Ok((!body.contains("LOCAL ETCD missed keys: 0")).then_some(body))
    })
    .await?;
    ensure!(monitor.exited()?.is_none());

    link.standby.restore_in_place_with(&folder.path().join("snapshot.db"), OTHER_ID).await?;
    await_exit_for_replaced_cluster(&monitor, "standby").await
}
