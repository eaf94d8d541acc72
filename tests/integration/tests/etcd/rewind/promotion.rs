//! Changes that the undo log had not stored when the standby was promoted.

use super::large_history::{EVENTS, without_history};
use super::*;

/// Deletes `keys` on the primary, and stops the leader. Returns the flag for the moment before. The deletions are in the
/// standby's history, but not in its stored log.
async fn delete_without_storing(keys: &[String]) -> Result<(Link, String)> {
    let (link, daemon) = start_link(&[keys, &config_maps("other", 30)].concat(), &[]).await?;
    let to = to_now(&link).await?;
    let stored = link.standby.get(HEAD).await?.context("there is no head")?;
    for key in keys {
        link.primary.delete(key).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    // This is the state that a leader leaves if it is killed before it stores the deletions.
    link.standby.put(HEAD, stored.value).await?;
    link.standby.etcdctl(&["del", "--prefix", "/etcd-sync/default/undo-log/segments/"]).await?;
    Ok((link, to))
}

async fn restore(link: &Link, to: &str, name: &str) -> Result<Output> {
    rewind(link, "restore", &[to, "--name", name, "--yes", "--accept-unchecked"]).await
}

#[tokio::test]
async fn short_history_is_stored_and_survives_a_compaction() -> Result<()> {
    let keys = config_maps("shop", 1);
    let (link, to) = delete_without_storing(&keys).await?;
    let before_promotion = link.standby.revision().await?;
    fail_over(&link, None).await?;
    link.standby.compact(before_promotion).await?;

    let output = restore(&link, &to, "000").await?;
    ensure!(output.code == Some(0) && link.standby.get(&keys[0]).await?.is_some(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn long_history_can_be_restored_until_a_compaction_and_is_then_a_gap() -> Result<()> {
    let keys = config_maps("shop", 2);
    let (link, to) = delete_without_storing(&keys).await?;
    write_long_history(&link).await?;
    let before_promotion = link.standby.revision().await?;
    fail_over(&link, None).await?;

    let output = restore(&link, &to, "000").await?;
    ensure!(output.code == Some(0) && link.standby.get(&keys[0]).await?.is_some(), "{output:?}");

    // Kubernetes compacts up to a revision of five minutes ago, so the history since the promotion can still exist.
    link.standby.compact(before_promotion).await?;
    let output = rewind(&link, "restore", &[&to, "--yes", "--accept-unchecked"]).await?;
    ensure!(output.code == Some(1) && output.contains_text("the rest is unknown"), "{output:?}");
    ensure!(link.standby.get(&keys[1]).await?.is_none(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn large_history_of_a_promoted_cluster_is_read_only_with_the_flag() -> Result<()> {
    let keys = config_maps("shop", 1);
    let (link, to) = delete_without_storing(&keys).await?;
    link.standby.write_large_history(EVENTS).await?;
    fail_over(&link, None).await?;

    let output = without_history(&link.standby, restore(&link, &to, "000")).await?;
    ensure!(output.code == Some(1) && output.contains_text("--accept-long-history"), "{output:?}");
    let output = rewind(&link, "restore", &[&to, "--yes", "--accept-unchecked", "--accept-long-history"]).await?;
    ensure!(output.code == Some(0) && link.standby.get(&keys[0]).await?.is_some(), "{output:?}");
    Ok(())
}
