//! No command makes a cluster that serves users load a large history.

use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::{Cluster, LARGE_HISTORY_BYTES};
use etcd_sync_harness::soak;

use super::*;

/// These keys are not synchronized, but every watch of the scope receives them.
pub(super) const EVENTS: &str = "/registry/events/busy/";

/// Runs a command, and fails if `cluster` sends a considerable part of a large history meanwhile.
pub(super) async fn without_history<T>(cluster: &Cluster, command: impl Future<Output = Result<T>>) -> Result<T> {
    let before = cluster.sent_bytes().await?;
    let output = command.await?;
    let sent = cluster.sent_bytes().await? - before;
    ensure!(sent < LARGE_HISTORY_BYTES / 2, "etcd has sent {sent} bytes");
    Ok(output)
}

async fn begin_outage(link: &Link) -> Result<()> {
    link.primary.kill_all()?;
    await_until("the leader has lost the primary", WAIT_TIMEOUT, || async {
        Ok(link.standby.get(&link.keys.repaired).await?.is_none().then(String::new))
    })
    .await
}

#[tokio::test]
async fn failover_does_not_read_what_local_clients_wrote_during_the_outage() -> Result<()> {
    let keys = config_maps("shop", 30);
    let (link, _daemon) = start_link(&keys, &[]).await?;
    let to = to_now(&link).await?;
    link.primary.delete(&keys[0]).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    begin_outage(&link).await?;
    link.standby.write_large_history(EVENTS).await?;
    await_stored(&link).await?;

    without_history(&link.standby, fail_over(&link, None)).await?;
    let flags = [&to, "--yes", "--accept-unchecked"];
    let output = without_history(&link.standby, rewind(&link, "restore", &flags)).await?;
    ensure!(output.code == Some(0) && link.standby.get(&keys[0]).await?.is_some(), "{output:?}");
    Ok(())
}

/// The ledger of local keys is not updated during an outage.
#[tokio::test]
async fn rewind_keeps_a_local_key_that_is_followed_by_a_large_history() -> Result<()> {
    let keys = config_maps("shop", 30);
    let local = "/registry/configmaps/shop/local";
    let (link, _daemon) = start_link(&keys, &[]).await?;
    let to = to_now(&link).await?;
    link.primary.put(&keys[0], object(&keys[0], "mistake")).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    begin_outage(&link).await?;
    link.standby.put(local, object(local, "first")).await?;
    link.standby.write_large_history(EVENTS).await?;
    await_stored(&link).await?;
    link.standby.put(local, object(local, "second")).await?;

    let output = without_history(&link.standby, run_in_pod(&link, &["failover", &to, "--accept-unchecked"])).await?;
    ensure!(output.is_complete(), "{output:?}");
    for (key, data) in [(local, "second"), (&keys[0], "first")] {
        ensure!(link.standby.get(key).await?.is_some_and(|kv| kv.value == object(key, data)), "{key}: {output:?}");
    }
    Ok(())
}

/// `undo` watches a short history, and compares two revisions otherwise.
#[tokio::test]
async fn undo_finds_the_same_writes_behind_a_large_history() -> Result<()> {
    let keys = config_maps("shop", 40);
    let (link, daemon) = start_link(&keys[10..30], &[]).await?;
    fail_over(&link, Some(daemon)).await?;
    link.primary.restart_all().await?;
    let mut random = Random::new(soak::seed()?);
    for round in 0..60 {
        let key = random.pick(&keys);
        match random.range(0..5) {
            0 | 1 => drop(link.standby.delete(key).await?),
            2 => drop(crate::plain::leases::put_leased(&link.standby, key, 600).await?),
            _ => drop(link.standby.put(key, object(key, &round.to_string())).await?),
        }
    }
    let watched = link.run("undo", &["--dry-run", "-o", "json"]).await?;
    ensure!(watched.code == Some(0) && watched.stdout.contains("/shop/"), "{watched:?}");

    link.standby.write_large_history(EVENTS).await?;
    let compared = without_history(&link.standby, link.run("undo", &["--dry-run", "-o", "json"])).await?;
    ensure!(compared.stdout == watched.stdout, "{watched:?}\n{compared:?}");
    without_history(&link.standby, link.run("status", &[])).await.map(drop)
}

#[tokio::test]
async fn restore_finds_unapplied_changes_behind_a_large_history() -> Result<()> {
    let keys = config_maps("shop", 30);
    let (link, daemon) = start_link(&keys, &[]).await?;
    let to = to_now(&link).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.delete(&keys[0]).await?;
    link.primary.write_large_history(EVENTS).await?;

    let output = without_history(&link.primary, rewind(&link, "restore", &[&to, "--yes"])).await?;
    ensure!(output.code == Some(0) && link.primary.get(&keys[0]).await?.is_some(), "{output:?}");
    Ok(())
}
