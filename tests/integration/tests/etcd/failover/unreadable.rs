//! A checkpoint that cannot be decoded is never taken for an absent one, or for a cluster that is down.

use anyhow::ensure;
use etcd_sync_core::link::state::StateKeys;

use super::*;

const NEWER_FORMAT: &str = r#"{"format":99}"#;

#[tokio::test]
async fn standby_with_an_unreadable_checkpoint_is_not_called_down() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    kill_leader(&link, &daemon).await?;
    link.standby.put(&link.keys.checkpoint, NEWER_FORMAT).await?;
    let output = link.run("status", &["-o=json"]).await?;
    ensure!(output.code == Some(2) && output.contains_text("format 99"), "{output:?}");
    ensure!(output.stdout.contains("synchronizer-stopped") && !output.stdout.contains("standby-down"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn unreadable_link_blocks_the_promotion_until_it_is_removed() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (link, daemon) = start_caught_up_link().await?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    link.standby.put(&StateKeys::new("other").checkpoint, NEWER_FORMAT).await?;
    let failover = async || run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await;
    let refused = failover().await?;
    ensure!(refused.code == Some(1) && refused.contains_text("`etcd-sync unlink other`"), "{refused:?}");
    ensure!(role(&link.standby, &link).await? == "standby");
    let removed = link.run("unlink", &["other", "--yes"]).await?;
    ensure!(removed.code == Some(0), "{removed:?}");
    let output = failover().await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn rejoin_does_not_replace_the_unreadable_checkpoint_of_a_standby() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (link, daemon) = start_caught_up_link().await?;
    let output = run(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    daemon.terminate(WAIT_TIMEOUT).await?;
    let backup = format!("--backup={}", folder.path().join("saved.jsonl").display());
    let rejoin = async || run(&link, "rejoin", folder.path(), &["--yes", &backup]).await;
    let output = rejoin().await?;
    ensure!(output.is_complete(), "{output:?}");
    link.primary.put(&link.keys.checkpoint, NEWER_FORMAT).await?;
    let output = rejoin().await?;
    ensure!(output.code == Some(2) && output.contains_text("format 99"), "{output:?}");
    ensure!(link.primary.get(&link.keys.checkpoint).await?.is_some_and(|stored| stored.value == NEWER_FORMAT));
    Ok(())
}
