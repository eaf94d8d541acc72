//! A command that would save values in etcd shows their size in its plan, and refuses there if they do not fit.

use anyhow::ensure;
use etcd_sync_harness::etcd::Cluster;

use super::*;

/// The large values fit into this quota once, but not a second time.
const QUOTA_BYTES: u64 = 32 << 20;
const LARGE_VALUES: usize = 10;

async fn start_small_link() -> Result<(Link, Daemon)> {
    let options = ClusterOptions { quota_bytes: Some(QUOTA_BYTES), ..ClusterOptions::default() };
    let link = Link::start(options.clone(), options).await?;
    for key in config_keys(40) {
        link.primary.put(&key, "first").await?;
    }
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    Ok((link, daemon))
}

async fn put_large_values(cluster: &Cluster, name: &str) -> Result<()> {
    for number in 0..LARGE_VALUES {
        cluster.put(&format!("/registry/configmaps/team-a/{name}-{number}"), "x".repeat(1 << 20)).await?;
    }
    // The size that etcd reports includes a write only after the next commit of its backend.
    tokio::time::sleep(Duration::from_millis(300)).await;
    Ok(())
}

/// Checks the refusal of a dry run in a pod, and that the advised flag avoids it.
async fn ensure_plan_refuses(link: &Link, command: &[&str]) -> Result<()> {
    let dry_run = async |more: &[&str]| {
        let args = [vec![command[0].to_owned()], link.flags(&[&command[1..], &["--dry-run"], more].concat())].concat();
        run_command_with(&args, &[("KUBERNETES_SERVICE_HOST", "127.0.0.1")], WAIT_TIMEOUT).await
    };
    let refused = dry_run(&[]).await?;
    ensure!(refused.contains_text("Saving the values adds up to 21 MiB to the database"), "{refused:?}");
    let flag = if command[0] == "discard" { "--save-to" } else { "--backup" };
    ensure!(refused.code == Some(1) && refused.contains_text(&format!("Pass `{flag} -`")), "{refused:?}");
    let advised = dry_run(&[flag, "-"]).await?;
    ensure!(advised.code == Some(0) && !advised.contains_text("Saving the values adds"), "{advised:?}");
    Ok(())
}

#[tokio::test]
async fn prune_plans_the_space_of_its_saved_values() -> Result<()> {
    let (link, _daemon) = start_small_link().await?;
    put_large_values(&link.standby, "surplus").await?;
    ensure_plan_refuses(&link, &["prune"]).await
}

#[tokio::test]
async fn accept_plans_the_space_of_its_saved_values() -> Result<()> {
    let ((link, daemon), folder) = (start_small_link().await?, tempfile::tempdir()?);
    let snapshot = folder.path().join("snapshot.db");
    link.primary.snapshot_save(&snapshot).await?;
    put_large_values(&link.primary, "later").await?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    link.primary.restore_in_place(&snapshot).await?;
    await_until("the approval request is stored", WAIT_TIMEOUT, || async {
        Ok(link.standby.get(&link.keys.approval_request).await?.is_none().then(|| daemon.tail()))
    })
    .await?;
    ensure_plan_refuses(&link, &["accept"]).await
}

#[tokio::test]
async fn rejoin_and_discard_plan_the_space_of_their_saved_values() -> Result<()> {
    let ((link, daemon), folder) = (start_small_link().await?, tempfile::tempdir()?);
    link.await_caught_up(WAIT_TIMEOUT).await?;
    kill_leader(&link, &daemon).await?;
    put_large_values(&link.primary, "unreplicated").await?;
    link.primary.kill_all()?;
    let output = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    link.primary.restart_all().await?;
    ensure_plan_refuses(&link, &["rejoin"]).await?;

    put_large_values(&link.standby, "promoted").await?;
    ensure_plan_refuses(&link, &["discard", &format!("--cluster={}", link.standby.endpoint(0))]).await
}
