//! A key with a live lease is a running application.

use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_harness::terminal::Terminal;
use tokio::time::{Duration, sleep};

use super::*;

const LOCK: &str = "/shop/db/leader";

/// Writes a key with a new lease, and returns the lease's ID.
pub async fn put_leased(cluster: &Cluster, key: &str, seconds: u64) -> Result<String> {
    let granted = cluster.etcdctl(&["lease", "grant", &seconds.to_string()]).await?;
    let id = granted.split_whitespace().nth(1).context("no lease was granted")?;
    cluster.etcdctl(&["put", "--lease", id, key, "node-1"]).await?;
    Ok(id.to_owned())
}

/// Runs `work` while an application renews a lease, and writes nothing.
async fn while_renewed<T>(cluster: &Cluster, lease: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
    let mut work = Box::pin(work);
    loop {
        cluster.etcdctl(&["lease", "keep-alive", "--once", lease]).await?;
        tokio::select! {
            done = &mut work => return done,
            () = sleep(Duration::from_secs(2)) => {}
        }
    }
}

async fn synchronized_link() -> Result<(Link, Daemon)> {
    let link = link(ClusterOptions::default()).await?;
    let daemon = link.daemon(&SHOP)?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    Ok((link, daemon))
}

#[tokio::test]
async fn first_sync_into_a_standby_with_a_live_lease_needs_an_approval() -> Result<()> {
    let link = link(ClusterOptions::default()).await?;
    link.primary.put("/shop/db/config", "primary").await?;
    link.standby.put("/shop/db/config", "standby cluster").await?;
    put_leased(&link.standby, "/shop/db/members/node-1", 600).await?;
    put_leased(&link.standby, LOCK, 600).await?;
    let daemon = link.daemon(&SHOP)?;
    await_ready(&daemon, 503, "live lease below /shop/db/.", WAIT_TIMEOUT).await?;
    ensure!(link.standby.get("/shop/price").await?.is_none());
    await_true("the request is stored", WAIT_TIMEOUT, || async {
        Ok(link.standby.get(&link.keys.approval_request).await?.is_some())
    })
    .await?;

    // The application restarts, and has no lease for a moment.
    daemon.terminate(WAIT_TIMEOUT).await?;
    for key in [LOCK, "/shop/db/members/node-1"] {
        link.standby.delete(key).await?;
    }
    let daemon = link.daemon(&SHOP)?;
    await_ready(&daemon, 503, "live lease below /shop/db/.", WAIT_TIMEOUT).await?;

    let folder = tempfile::tempdir()?;
    let backup = format!("--backup={}", folder.path().join("saved.jsonl").display());
    let output = link.run("accept", &[SHOP[0], SHOP[1], "--yes", &backup]).await?;
    ensure!(output.code == Some(0) && output.contains_text("an application is using this standby"), "{output:?}");
    await_value(&link.standby, b"/shop/db/config", Some("primary")).await
}

#[tokio::test]
async fn switchover_waits_until_a_lease_is_no_longer_renewed() -> Result<()> {
    let (link, _daemon) = synchronized_link().await?;
    let lease = put_leased(&link.primary, LOCK, 16).await?;
    let flags = link.flags(&[SHOP[0], SHOP[1], "--stop-writers-command=true"]);
    let mut terminal = Terminal::start(&[vec!["switchover".to_owned()], flags].concat())?;
    let waits = async {
        terminal.wait_for("Type switchover", WAIT_TIMEOUT).await?;
        terminal.type_line("switchover")?;
        terminal.wait_for("no longer renewed", WAIT_TIMEOUT).await?;
        // An abandoned lease would have ended the wait by now.
        sleep(Duration::from_secs(14)).await;
        Ok(())
    };
    while_renewed(&link.primary, &lease, waits).await?;
    ensure!(link.standby.get(&link.keys.promotion).await?.is_none());

    let (_, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(shown.contains(LOCK) && shown.contains("is complete") && !shown.contains("still hold"), "{shown}");
    Ok(())
}

#[tokio::test]
async fn unattended_switchover_promotes_beside_a_renewed_lease_only_if_that_is_accepted() -> Result<()> {
    let (link, _daemon) = synchronized_link().await?;
    let lease = put_leased(&link.primary, LOCK, 60).await?;
    let flags = [SHOP[0], SHOP[1], "--yes", "--stop-writers-command=true", "--accept=locks"];
    let switchover = async |flags| while_renewed(&link.primary, &lease, link.run("switchover", flags)).await;
    // Without a command, nothing could stop the application, so no run starts.
    for (flags, has_run) in [(&flags[..3], false), (&flags[..4], true)] {
        let output = switchover(flags).await?;
        ensure!(output.code == Some(1) && output.contains_text("pass --accept locks"), "{output:?}");
        ensure!(link.standby.get(&link.keys.open_run).await?.is_some() == has_run, "{output:?}");
        ensure!(link.standby.get(&link.keys.promotion).await?.is_none(), "{output:?}");
    }
    let output = switchover(&flags).await?;
    let (_, tasks) = output.stdout.split_once("NOW").with_context(|| format!("{output:?}"))?;
    ensure!(output.code == Some(3) && tasks.contains(LOCK) && output.contains_text("may still hold"), "{output:?}");

    // The application would find the new primary's keys after a rejoin.
    for (flags, is_refused) in [(&["--yes"][..], true), (&["--dry-run", "--reviewed=locks"], false)] {
        let flags = [&SHOP[..], flags].concat();
        let output = while_renewed(&link.primary, &lease, link.run("rejoin", &flags)).await?;
        ensure!(output.contains_text("still renews") == is_refused, "{output:?}");
        ensure!(output.code == Some(i32::from(is_refused)), "{output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn lock_that_is_taken_during_the_idle_wait_stops_a_switchover() -> Result<()> {
    let (link, _daemon) = synchronized_link().await?;
    let flags = link.flags(&[SHOP[0], SHOP[1], "--yes"]);
    let terminal = Terminal::start(&[vec!["switchover".to_owned()], flags].concat())?;
    terminal.wait_for("no write may arrive", WAIT_TIMEOUT).await?;
    let lease = put_leased(&link.primary, LOCK, 60).await?;
    let (status, shown) = while_renewed(&link.primary, &lease, terminal.wait(WAIT_TIMEOUT)).await?;
    ensure!(status.code() == Some(1) && shown.contains("renews"), "{shown}");
    ensure!(link.standby.get(&link.keys.promotion).await?.is_none(), "{shown}");
    Ok(())
}

async fn await_recorded(link: &Link, keys: &[&str]) -> Result<()> {
    await_true(&format!("the recorded keys are {keys:?}"), WAIT_TIMEOUT, || async {
        let stored = link.standby.get(&link.keys.leased_keys).await?;
        Ok(stored.and_then(|stored| LeasedKeys::decode(&stored.value)).is_some_and(|found| found.first == keys))
    })
    .await
}

#[tokio::test]
async fn leased_keys_are_followed_without_reading_values_again() -> Result<()> {
    const MEMBER: &str = "/shop/db/members/a";
    const VALUES: usize = 20;
    const VALUE_BYTES: usize = 1 << 20;
    let link = link(ClusterOptions::default()).await?;
    let primary = &link.primary;
    for number in 0..VALUES {
        primary.put(format!("/shop/large/{number}"), vec![b'x'; VALUE_BYTES]).await?;
    }
    let lock = put_leased(primary, LOCK, 600).await?;
    let daemon = link.daemon(&SHOP)?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    await_recorded(&link, &[LOCK]).await?;

    let allocated = || primary.metric("go_memstats_alloc_bytes_total");
    let before = allocated().await?;
    put_leased(primary, MEMBER, 600).await?;
    await_recorded(&link, &[LOCK, MEMBER]).await?;
    primary.put(MEMBER, "without a lease").await?;
    await_recorded(&link, &[LOCK]).await?;
    put_leased(primary, MEMBER, 600).await?;
    primary.etcdctl(&["lease", "revoke", &lock]).await?;
    await_recorded(&link, &[MEMBER]).await?;
    let bytes = allocated().await? - before;
    ensure!(bytes < (VALUES * VALUE_BYTES) as f64, "the primary has allocated {bytes} bytes");

    // The next watch does not show the older key.
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    put_leased(primary, LOCK, 600).await?;
    let _daemon = link.daemon(&SHOP)?;
    await_recorded(&link, &[LOCK, MEMBER]).await
}

#[tokio::test]
async fn failover_names_the_locks_that_it_ends() -> Result<()> {
    let (link, _daemon) = synchronized_link().await?;
    put_leased(&link.primary, LOCK, 600).await?;
    await_recorded(&link, &[LOCK]).await?;
    link.primary.kill_all()?;
    for (flag, code) in [("--dry-run", 0), ("--yes", 3)] {
        let output = link.run("failover", &[SHOP[0], SHOP[1], "--accept-unchecked", flag]).await?;
        let is_named = output.contains_text(&format!("{LOCK}. They are locks that no longer exist"));
        ensure!(output.code == Some(code) && is_named, "{output:?}");
    }
    Ok(())
}
