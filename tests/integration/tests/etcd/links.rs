//! Several links into one standby share its role. `unlink` removes the state of an unused link.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::{KeyRange, printable};
use etcd_sync_core::link::state::{ROLE_PRIMARY, ROLE_STANDBY, StateKeys};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Daemon, Output, run_command, run_command_with};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, config_keys};
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_pair::Side;

const SECOND: [&str; 2] = ["--link=second", "--prefix=/other/"];
const KEY: &str = "/other/configmaps/apps/one";
const VOLUME: &str = "/other/persistentvolumes/pv";

/// Two links with disjoint prefixes, both caught up.
async fn two_links() -> Result<(Link, [Daemon; 2])> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in config_keys(10) {
        link.primary.put(&key, "first").await?;
    }
    link.primary.put(KEY, "first").await?;
    let daemons = [link.daemon(&[])?, link.daemon(&SECOND)?];
    for daemon in &daemons {
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    }
    Ok((link, daemons))
}

async fn command(link: &Link, name: &str, folder: &Path, more: &[&str]) -> Result<Output> {
    let mut args = vec![name.to_owned(), "--yes".to_owned(), format!("--journal-folder={}", folder.display())];
    args.extend(link.flags(more));
    run_command_with(&args, &[], WAIT_TIMEOUT).await
}

async fn ensure_value_replicates(link: &Link, value: &str) -> Result<()> {
    await_true("the second link's key arrives", WAIT_TIMEOUT, || async {
        Ok(link.standby.get(KEY).await?.is_some_and(|kv| kv.value == value))
    })
    .await
}

/// The second link is not notified, and its primary stays up.
#[tokio::test]
async fn promotion_stops_all_links_and_each_can_rejoin() -> Result<()> {
    let (link, [first, second]) = two_links().await?;
    let folder = tempfile::tempdir()?;
    let status = link.run("status", &[]).await?;
    ensure!(status.stdout.contains("second (/other/)"), "{status:?}");
    first.terminate(WAIT_TIMEOUT).await?;
    let switched = command(&link, "switchover", folder.path(), &["--stop-writers-command=true"]).await;
    let switched = switched?;
    ensure!(switched.code == Some(1), "no synchronizer runs: {switched:?}");
    let first = link.daemon(&[])?;
    first.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let switched = command(&link, "switchover", folder.path(), &["--stop-writers-command=true"]).await?;
    ensure!(switched.is_complete(), "{switched:?}");
    let role = link.standby.get(&link.keys.role).await?.context("it has a role")?;
    ensure!(role.value == ROLE_PRIMARY);

    link.primary.put(KEY, "only here").await?;
    second.wait_line("It was promoted", WAIT_TIMEOUT).await?;
    let written = link.standby_history(role.mod_revision + 1).await?;
    let leaders = KeyRange::prefix(&StateKeys::new("second").leader_prefix);
    let keys: Vec<String> = written.iter().map(|event| printable(event.key())).collect();
    let foreign = |event: &&etcd_sync_core::etcd::kv::Event| {
        let key = event.key();
        !leaders.contains(key) && (key.starts_with(b"/other/") || key.starts_with(b"/etcd-sync/second/"))
    };
    ensure!(!written.iter().any(|event| foreign(&event)), "{keys:?}");
    for daemon in [first, second] {
        daemon.terminate(WAIT_TIMEOUT).await?;
    }

    // Each link rejoins by itself, and saves what only the old primary has.
    let Link { primary, standby, keys } = link;
    let link = Link { primary: standby, standby: primary, keys };
    let rejoined = command(&link, "rejoin", folder.path(), &[]).await?;
    ensure!(rejoined.is_complete(), "{rejoined:?}");
    let second = link.daemon(&SECOND)?;
    second.wait_line("Run `etcd-sync rejoin ", WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(KEY).await?.is_some_and(|kv| kv.value == "only here"), "it was overwritten");
    second.terminate(WAIT_TIMEOUT).await?;
    let file = format!("--backup={}", folder.path().join("saved").display());
    let rejoined = command(&link, "rejoin", folder.path(), &[SECOND[0], SECOND[1], &file]).await?;
    ensure!(rejoined.is_complete(), "{rejoined:?}");
    ensure!(std::fs::read_to_string(folder.path().join("saved"))?.contains(KEY));
    let _daemons = [link.daemon(&[])?, link.daemon(&SECOND)?];
    link.primary.put(KEY, "both ways").await?;
    ensure_value_replicates(&link, "both ways").await?;
    link.primary.put("/registry/configmaps/team-a/new", "1").await?;
    link.await_equal(WAIT_TIMEOUT).await
}

/// A promotion would also stop the other link, and both clusters would then use that link's volumes.
#[tokio::test]
async fn failover_asks_before_stopping_another_link_with_a_live_primary() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let other = Cluster::start(ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/apps/one", "1").await?;
    other.put(KEY, "first").await?;
    other.put(VOLUME, r#"{"apiVersion":"v1","kind":"PersistentVolume","metadata":{"name":"pv","uid":"u-1"}}"#).await?;
    let mut flags = other.flags(Side::Primary);
    flags.extend(link.standby.flags(Side::Standby));
    flags.extend(SECOND.map(str::to_owned));
    let daemons = [link.daemon(&[])?, Daemon::start(&flags, &[])?];
    for daemon in &daemons {
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    }
    let contact = StateKeys::new("second").primary_contact;
    let is_seen = || async { Ok(link.standby.get(&contact).await?.is_some()) };
    await_true("the contact is on record", WAIT_TIMEOUT, is_seen).await?;
    link.primary.kill_all()?;
    let folder = tempfile::tempdir()?;
    let refused = command(&link, "failover", folder.path(), &["--accept-unchecked"]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("still serving: second"), "{refused:?}");
    let done = command(&link, "failover", folder.path(), &["--accept-unchecked", "--accept=synchronizer"]).await?;
    ensure!(done.is_complete(), "{done:?}");
    let activate: Vec<String> = ["activate".to_owned()].into_iter().chain(flags).collect();
    let refused = run_command(&activate).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("Stop that primary first"), "{refused:?}");

    // Follow the advice of `unlink`.
    for daemon in daemons {
        daemon.terminate(WAIT_TIMEOUT).await?;
    }
    let unlink = async |flag: &str| {
        let mut args = ["unlink", "second", flag].map(str::to_owned).to_vec();
        args.extend(link.standby.flags(Side::Standby));
        run_command(&args).await
    };
    let shown = unlink("--dry-run").await?;
    ensure!(
        shown.stdout.contains("volumes and claims (1). If the primary of this pair is running, it has them"),
        "{shown:?}"
    );
    ensure!(shown.stdout.contains("If it is gone, activate them first"), "{shown:?}");
    other.kill_all()?;
    let activated = run_command(&activate).await?;
    ensure!(activated.is_complete() && activated.stdout.contains("1 object activated"), "{activated:?}");
    ensure!(link.standby.get(VOLUME).await?.is_some(), "it still waits");
    let removed = unlink("--yes").await?;
    ensure!(removed.is_complete() && !removed.stdout.contains("waiting objects"), "{removed:?}");
    Ok(())
}

#[tokio::test]
async fn unlink_removes_stored_link_state() -> Result<()> {
    let (link, [first, second]) = two_links().await?;
    let unlink = async |more: &[&str]| {
        let mut args = vec!["unlink".to_owned()];
        args.extend(link.standby.flags(Side::Standby));
        args.extend(more.iter().map(|&flag| flag.to_owned()));
        run_command(&args).await
    };
    let refused = unlink(&["second", "--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("uninstall it first"), "{refused:?}");
    second.terminate(WAIT_TIMEOUT).await?;
    let unknown = unlink(&["third", "--yes"]).await?;
    ensure!(
        unknown.code == Some(1) && unknown.stderr.contains("default (/registry/), second (/other/)"),
        "{unknown:?}"
    );
    let shown = unlink(&["second", "--dry-run"]).await?;
    ensure!(shown.is_complete() && shown.stdout.contains("Remaining pairs: default"), "{shown:?}");
    let asked = unlink(&["second"]).await?;
    ensure!(asked.code == Some(1) && asked.stderr.contains("--yes"), "{asked:?}");
    ensure!(link.standby.get(&StateKeys::new("second").checkpoint).await?.is_some());
    let removed = unlink(&["second", "--yes"]).await?;
    ensure!(removed.is_complete(), "{removed:?}");
    let left = link.standby.etcdctl(&["get", "--prefix", "--keys-only", "/etcd-sync/second/"]).await?;
    ensure!(left.trim().is_empty(), "{left}");
    ensure!(link.standby.get(KEY).await?.is_some(), "a synchronized key is gone");
    ensure!(link.standby.get(&link.keys.role).await?.is_some_and(|kv| kv.value == ROLE_STANDBY));
    link.primary.put("/registry/configmaps/team-a/new", "1").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    // Removing the last link removes the standby role.
    first.terminate(WAIT_TIMEOUT).await?;
    let removed = unlink(&["default", "--yes"]).await?;
    ensure!(removed.is_complete() && removed.stdout.contains("will no longer be a standby"), "{removed:?}");
    ensure!(link.standby.get(&link.keys.role).await?.is_none());
    let _daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await
}

#[tokio::test]
async fn switchover_waits_for_second_link_to_catch_up_and_reports_it() -> Result<()> {
    let (link, [_first, second]) = two_links().await?;
    second.terminate(WAIT_TIMEOUT).await?;
    let preflight = link.run("preflight", &[]).await?;
    ensure!(preflight.code == Some(1) && preflight.contains_text("the pair second is not streaming"), "{preflight:?}");

    let second = link.daemon(&[SECOND[0], SECOND[1], "--leader-ttl=60s"])?;
    second.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    second.pause()?;
    link.primary.put(KEY, "last").await?;
    let folder = tempfile::tempdir()?;
    let flags = ["--stop-writers-command=true", "--drain-timeout=5s"];
    let stopped = command(&link, "switchover", folder.path(), &flags).await?;
    ensure!(
        stopped.code == Some(1) && stopped.contains_text("the pair second has not reached revision"),
        "{stopped:?}"
    );

    second.resume()?;
    let switched = command(&link, "switchover", folder.path(), &flags[..1]).await?;
    ensure!(
        switched.is_complete() && switched.contains_text("not compared: the keys of the pair second"),
        "{switched:?}"
    );
    ensure!(!switched.contains_text("nothing was lost"), "{switched:?}");
    ensure!(link.standby.get(KEY).await?.is_some_and(|kv| kv.value == "last"));
    Ok(())
}

#[tokio::test]
async fn a_switchover_leaves_a_stopped_link_behind_only_if_that_is_accepted() -> Result<()> {
    let (link, [_first, second]) = two_links().await?;
    second.terminate(WAIT_TIMEOUT).await?;
    link.primary.put(KEY, "last").await?;
    let folder = tempfile::tempdir()?;
    let flags = ["--stop-writers-command=true", "--accept=filtered"];
    let refused = command(&link, "switchover", folder.path(), &flags[..1]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("nothing was changed: the pair second"), "{refused:?}");
    let switched = command(&link, "switchover", folder.path(), &flags).await?;
    ensure!(switched.contains_text("the pair second is not streaming and is behind"), "{switched:?}");
    ensure!(!switched.contains_text("nothing was lost"), "{switched:?}");
    Ok(())
}

#[tokio::test]
async fn a_switchover_waits_for_a_link_that_stops_after_the_preflight() -> Result<()> {
    let (link, [_first, second]) = two_links().await?;
    let folder = tempfile::tempdir()?;
    let mut args = vec!["switchover".to_owned(), format!("--journal-folder={}", folder.path().display())];
    args.extend(link.flags(&["--stop-writers-command=true", "--drain-timeout=5s"]));
    let mut terminal = Terminal::start(&args)?;
    terminal.wait_for("Type switchover to continue", WAIT_TIMEOUT).await?;
    second.terminate(WAIT_TIMEOUT).await?;
    link.primary.put(KEY, "last").await?;
    terminal.type_line("switchover")?;
    let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(status.code() == Some(1) && shown.contains("the pair second has not reached"), "{shown}");
    ensure!(link.standby.get(&link.keys.role).await?.is_some_and(|kv| kv.value == ROLE_STANDBY));
    Ok(())
}
