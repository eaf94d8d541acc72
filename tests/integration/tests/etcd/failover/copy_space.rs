//! The copy of `rejoin` and `discard` never fills the cluster that becomes the standby.

use anyhow::ensure;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::Cluster;

use super::*;

const SMALL_QUOTA_BYTES: u64 = 32 << 20;
const LARGE_VALUES: &str = "/registry/configmaps/team-a/large-";

/// A pair after a failover, with both clusters running.
async fn fail_over(quotas: [Option<u64>; 2], folder: &Path) -> Result<Link> {
    let [primary, standby] = quotas.map(|quota_bytes| ClusterOptions { quota_bytes, ..ClusterOptions::default() });
    let link = Link::start(primary, standby).await?;
    for key in config_keys(40) {
        link.primary.put(&key, "first").await?;
    }
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    let output = run(&link, "failover", folder, &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    link.primary.restart_all().await?;
    Ok(link)
}

/// Writes more than the small quota holds.
async fn put_large_values(cluster: &Cluster) -> Result<()> {
    for number in 0..40 {
        cluster.put(&format!("{LARGE_VALUES}{number}"), "x".repeat(1 << 20)).await?;
    }
    Ok(())
}

#[tokio::test]
async fn rejoin_refuses_a_copy_that_does_not_fit_before_it_changes_the_role() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let link = fail_over([Some(SMALL_QUOTA_BYTES), None], folder.path()).await?;
    put_large_values(&link.standby).await?;
    let revision = link.primary.revision().await?;

    let refused = run(&link, "rejoin", folder.path(), &["--yes"]).await?;
    ensure!(refused.contains_text("This adds up to 81 MiB to the database"), "{refused:?}");
    ensure!(refused.code == Some(1) && refused.contains_text("--quota-backend-bytes"), "{refused:?}");
    ensure!(link.primary.revision().await? == revision, "the refused rejoin has written to the old primary");
    Ok(())
}

#[tokio::test]
async fn discard_stops_a_copy_that_has_grown_since_its_plan() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let link = fail_over([None, Some(SMALL_QUOTA_BYTES)], folder.path()).await?;
    let gate = folder.path().join("gate");
    let flags = [
        "--yes",
        &format!("--cluster={}", link.standby.endpoint(0)),
        &format!("--save-to={}", folder.path().join("saved").display()),
        &format!("--stop-discarded-command=touch '{0}'; while [ -e '{0}' ]; do sleep 0.1; done", gate.display()),
    ];
    let grow = async {
        await_true("the plan is confirmed", WAIT_TIMEOUT, || async { Ok(gate.exists()) }).await?;
        put_large_values(&link.primary).await?;
        Ok(std::fs::remove_file(&gate)?)
    };
    let (stopped, ()) = tokio::try_join!(run(&link, "discard", folder.path(), &flags), grow)?;

    ensure!(stopped.code == Some(2) && stopped.contains_text("of its quota left"), "{stopped:?}");
    for number in 0..5 {
        link.standby.put(format!("/other-client/{number}"), "value").await?;
        // A hash makes etcd commit its database, which updates the size.
        link.standby.etcdctl(&["endpoint", "hashkv"]).await?;
    }
    ensure!(link.standby.etcdctl(&["alarm", "list"]).await?.trim().is_empty(), "{stopped:?}");
    // Another write may copy a page with four large values.
    let size = link.standby.database_bytes().await?;
    ensure!(size + (4 << 20) < SMALL_QUOTA_BYTES, "the database has {size} bytes");
    Ok(())
}
