//! The flags `run --accept-…` of release 14450b8.

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::{WAIT_TIMEOUT, delete_all, put_all};
use etcd_sync_harness::link::{Link, config_keys};

use crate::build::Build;
use crate::recording::text;

const LOW_LIMITS: [&str; 2] = ["--deletion-limit-count=2", "--deletion-limit-percent=0"];

/// A synchronized pair whose daemon has stopped.
async fn synchronized(keys: &[Bytes]) -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link.primary, keys).await?;
    Build::current()?.start_caught_up_daemon(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    Ok(link)
}

/// Deletes keys and compacts the primary, so that only a resync detects the deletions.
async fn delete_and_compact(link: &Link, keys: &[Bytes]) -> Result<()> {
    for some in keys.chunks(100) {
        delete_all(&link.primary.client(), some).await?;
    }
    link.primary.compact(link.primary.put("/elsewhere", "").await?).await
}

async fn count(cluster: &Cluster, prefix: &[u8]) -> Result<usize> {
    cluster.client().count(&KeyRange::prefix(prefix)).await
}

/// Starts a daemon that must pause, and stops it after it has had time to approve something.
async fn stays_paused(link: &Link, flags: &[&str]) -> Result<()> {
    let before = count(&link.standby, b"/registry/").await?;
    let daemon = link.daemon(flags)?;
    daemon.wait_line("paused:", WAIT_TIMEOUT).await?;
    await_true("the request is stored", WAIT_TIMEOUT, || async {
        Ok(link.standby.get(&link.keys.approval_request).await?.is_some())
    })
    .await?;
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    daemon.terminate(WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(&link.keys.approval).await?.is_none(), "{}", daemon.tail());
    ensure!(count(&link.standby, b"/registry/").await? == before, "{}", daemon.tail());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn accept_deletions_flag_approves_once_up_to_its_limit_and_backs_up_values() -> Result<()> {
    let keys = config_keys(30);
    let link = synchronized(&keys).await?;
    let value = text(&link.standby, &keys[0]).await?;
    delete_and_compact(&link, &keys[..10]).await?;
    stays_paused(&link, &[LOW_LIMITS[0], LOW_LIMITS[1], "--accept-deletions=9"]).await?;

    // The chart passes the flag in the configuration file.
    let config = tempfile::NamedTempFile::new()?;
    std::fs::write(config.path(), "accept-deletions: 10\n")?;
    let flags = [LOW_LIMITS[0], LOW_LIMITS[1], &format!("--config={}", config.path().display())];
    let daemon = Build::current()?.start_caught_up_daemon(&link, &flags).await?;
    ensure!(daemon.lines().iter().filter(|line| line.contains("deprecated")).count() == 1, "{}", daemon.tail());
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure!(count(&link.standby, &link.keys.saved_prefix).await? == 10);
    ensure!(text(&link.standby, link.keys.saved_entry(&keys[0])).await? == value);
    daemon.terminate(WAIT_TIMEOUT).await?;

    delete_and_compact(&link, &keys[10..20]).await?;
    stays_paused(&link, &flags).await
}

#[tokio::test(flavor = "multi_thread")]
async fn accept_flag_is_consumed_on_a_healthy_link_and_never_releases_the_brake() -> Result<()> {
    let keys = config_keys(60);
    let link = synchronized(&keys).await?;
    let flags = [LOW_LIMITS[0], LOW_LIMITS[1], "--accept-deletions=1000"];
    Build::current()?.start_caught_up_daemon(&link, &flags).await?.terminate(WAIT_TIMEOUT).await?;
    delete_and_compact(&link, &keys[..10]).await?;
    stays_paused(&link, &flags).await?;

    let link = synchronized(&keys).await?;
    delete_all(&link.primary.client(), &keys[..50]).await?;
    stays_paused(&link, &["--brake-keys=10"]).await?;
    stays_paused(&link, &["--brake-keys=10", "--accept-deletions=1000"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn accept_flag_does_not_approve_if_the_backup_fails() -> Result<()> {
    let keys = config_keys(1_100);
    let link = synchronized(&keys).await?;
    delete_and_compact(&link, &keys[..1_001]).await?;
    let daemon = link.daemon(&["--accept-deletions=2000"])?;
    daemon.wait_line("is consumed, but the approval failed", WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(&link.keys.approval).await?.is_none());
    ensure!(count(&link.standby, b"/registry/").await? == keys.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn new_primary_and_its_deletions_need_separate_accept_flags() -> Result<()> {
    let keys = config_keys(30);
    let mut link = synchronized(&keys).await?;
    link.primary = Cluster::start(ClusterOptions::default()).await?;
    for key in &keys[10..] {
        link.primary.put(key, "rebuilt").await?;
    }
    stays_paused(&link, &["--accept-new-primary=1234"]).await?;

    let new_primary = format!("--accept-new-primary={:x}", link.primary.client().cluster_id().await?);
    let daemon = link.daemon(&[LOW_LIMITS[0], LOW_LIMITS[1], &new_primary])?;
    daemon.wait_line("has approved the pending change", WAIT_TIMEOUT).await?;
    daemon.wait_line("deletion_guard", WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    ensure!(count(&link.standby, &link.keys.saved_prefix).await? == keys.len());
    ensure!(count(&link.standby, b"/registry/").await? == keys.len());

    let _daemon = link.daemon(&[LOW_LIMITS[0], LOW_LIMITS[1], &new_primary, "--accept-deletions=10"])?;
    link.await_equal(WAIT_TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn accept_empty_primary_lets_first_sync_start_from_empty_primary() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let daemon = Daemon::start(&link.flags(&[]), &[("ETCD_SYNC_ACCEPT_EMPTY_PRIMARY", "true")])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    put_all(&link.primary, &config_keys(3)).await?;
    link.await_equal(WAIT_TIMEOUT).await
}
