//! The primary is gone while everything is still being copied: the standby is not consistent with any revision of it.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::state::Phase;
use etcd_sync_harness::daemon::run_command;
use etcd_sync_model::journal::{Loss, State};
use etcd_sync_pair::Side;

use super::*;

const PASSWORD: &str = "guest";

/// A standby user for the synchronizer. Denying one key stops the copy exactly there.
pub struct LimitedUser<'a> {
    link: &'a Link,
    password: PathBuf,
}

impl LimitedUser<'_> {
    /// Creates the user. The standby must have authentication enabled.
    pub async fn new<'a>(link: &'a Link, folder: &Path) -> Result<LimitedUser<'a>> {
        let password = folder.join("guest-password");
        std::fs::write(&password, PASSWORD)?;
        let user = LimitedUser { link, password };
        user.etcdctl(&["user", "add", &format!("guest:{PASSWORD}")]).await?;
        user.etcdctl(&["role", "add", "guest"]).await?;
        user.etcdctl(&["user", "grant-role", "guest", "guest"]).await?;
        user.etcdctl(&["role", "grant-permission", "guest", "readwrite", "--prefix=true", "/etcd-sync/"]).await?;
        user.etcdctl(&["role", "grant-permission", "guest", "read", "/", "0"]).await?;
        Ok(user)
    }

    /// Grants write access to all test keys except `key`.
    pub async fn may_write_all_but(&self, key: &str) -> Result<()> {
        // The second range should start at the key's successor, but that ends in a zero byte, which a command-line
        // argument cannot contain. Append `!` instead: no test key sorts between the two.
        let after_key = format!("{key}!");
        self.etcdctl(&["role", "grant-permission", "guest", "write", "/registry/", key]).await?;
        self.etcdctl(&["role", "grant-permission", "guest", "write", &after_key, "/registry0"]).await
    }

    pub async fn may_write_all(&self) -> Result<()> {
        self.etcdctl(&["role", "grant-permission", "guest", "write", "/registry/", "/registry0"]).await
    }

    pub async fn may_write_nothing(&self) -> Result<()> {
        self.etcdctl(&["role", "revoke-permission", "guest", "/registry/", "/registry0"]).await
    }

    /// Starts a synchronizer that authenticates to the standby as this user.
    pub fn daemon(&self) -> Result<Daemon> {
        let mut flags = self.link.primary.flags(Side::Primary);
        flags.push(format!("--standby-endpoints={}", self.link.standby.endpoints().join(",")));
        flags.push("--standby-user=guest".to_owned());
        flags.push(format!("--standby-password-file={}", self.password.display()));
        Daemon::start(&flags, &[])
    }

    async fn etcdctl(&self, args: &[&str]) -> Result<()> {
        self.link.standby.etcdctl(args).await.map(drop)
    }
}

/// Waits until the synchronizer has come to the key that it may not write.
pub async fn await_write_denied(daemon: &Daemon) -> Result<()> {
    daemon.wait_line("denies a transaction", WAIT_TIMEOUT).await.map(drop)
}

/// The first copy stops at a key in its middle.
#[tokio::test]
async fn standby_with_incomplete_first_sync_is_never_promoted() -> Result<()> {
    let auth = ClusterOptions { auth: true, ..ClusterOptions::default() };
    let link = Link::start(ClusterOptions::default(), auth).await?;
    for key in config_keys(400) {
        link.primary.put(&key, "first").await?;
    }
    let folder = tempfile::tempdir()?;
    let user = LimitedUser::new(&link, folder.path()).await?;
    user.may_write_all_but("/registry/configmaps/team-a/settings-0300").await?;
    let daemon = user.daemon()?;
    await_write_denied(&daemon).await?;
    await_until("the checkpoint shows the copy", WAIT_TIMEOUT, || async {
        let record = link.checkpoint().await?;
        Ok(record.as_ref().is_none_or(|record| record.phase != Phase::FirstSync).then(|| format!("{record:?}")))
    })
    .await?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    let before = link.synchronized_state().await?;

    let all = ["--yes", "--accept-unchecked", "--accept=synchronizer"];
    for flags in [&["--yes"][..], &all[..2], &all] {
        let output = run(&link, "failover", folder.path(), flags).await?;
        ensure!(output.code == Some(1) && output.stderr.contains("the first sync never finished"), "{output:?}");
        ensure!(output.stderr.contains("Recover the primary, or restore a backup"), "{output:?}");
        ensure!(output.stdout.contains("The first sync never finished, so the standby is not"), "{output:?}");
        ensure!(!output.stdout.contains("everything up to"), "{output:?}");
        assert_fits(&output.stdout)?;
    }
    ensure!(link.synchronized_state().await? == before && journal(&link).await?.is_empty());
    ensure!(role(&link.standby, &link).await? == "standby");
    Ok(())
}

/// A resync stops halfway. Checks the report, the required flag and the result.
#[tokio::test]
async fn failover_during_resync_needs_override() -> Result<()> {
    let auth = ClusterOptions { auth: true, ..ClusterOptions::default() };
    let link = Link::start(ClusterOptions::default(), auth).await?;
    for key in config_keys(400) {
        link.primary.put(&key, "first").await?;
    }
    let folder = tempfile::tempdir()?;
    let user = LimitedUser::new(&link, folder.path()).await?;
    user.may_write_all().await?;
    let daemon = user.daemon()?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let diverged = link.checkpoint().await?.context("there is a record")?.revision;
    // A compaction forces a resync.
    for key in config_keys(400) {
        link.primary.put(&key, "second").await?;
    }
    link.primary.compact(link.primary.revision().await?).await?;
    user.may_write_nothing().await?;
    user.may_write_all_but("/registry/configmaps/team-a/settings-0300").await?;
    let daemon = user.daemon()?;
    await_write_denied(&daemon).await?;
    let record = link.checkpoint().await?.context("there is a record")?;
    ensure!((record.phase, record.revision) == (Phase::Resync, diverged), "{record:?}");
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    let before = link.synchronized_state().await?;

    let output = run(&link, "failover", folder.path(), &["--yes"]).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("pass --accept-unchecked"), "{output:?}");
    let printed = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in [
        format!("everything up to revision {diverged}, and some later writes. A resync was in progress"),
        format!("Writes after revision {diverged} may be lost, unless they were already copied"),
    ] {
        ensure!(printed.contains(&part), "no {part:?} in {}", output.stdout);
    }
    assert_fits(&output.stdout)?;
    let output = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("--accept synchronizer"), "{output:?}");
    ensure!(link.synchronized_state().await? == before && journal(&link).await?.is_empty());

    let flags = ["--yes", "--accept-unchecked", "--accept=synchronizer"];
    let output = run(&link, "failover", folder.path(), &flags).await?;
    ensure!(output.is_complete(), "{output:?}");
    assert_fits(&output.stdout)?;
    let printed = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    for part in [
        "during a resync, so not consistent with any single revision of the old primary".to_owned(),
        format!("Recovery point Writes after revision {diverged} may be lost, unless they were already copied"),
    ] {
        ensure!(printed.contains(&part), "no {part:?} in {}", output.stdout);
    }
    ensure!(!printed.contains("consistent with revision"), "{}", output.stdout);
    let runs = journal(&link).await?;
    let loss: Loss = runs[0].account().position.context("the loss is not recorded")?;
    ensure!(loss.phase == Phase::Resync && !runs[0].has_lost_nothing(), "{:?}", runs[0]);
    ensure!(runs[0].accepted.unchecked && runs[0].accepted.checks == ["synchronizer"], "{:?}", runs[0]);
    ensure!(runs[0].state == State::Completed && role(&link.standby, &link).await? == "primary");

    // The rejoin saves all values that the copy had not reached.
    link.primary.restart_all().await?;
    let mut args = vec!["rejoin".to_owned(), "--yes".to_owned()];
    args.extend(link.standby.flags(Side::Primary));
    args.extend(link.primary.flags(Side::Standby));
    let file = folder.path().join("rejoin.jsonl");
    args.push(format!("--backup={}", file.display()));
    let output = run_command(&args).await?;
    ensure!(output.is_complete(), "{output:?}");
    let mut lost = 0;
    for key in config_keys(400) {
        lost += usize::from(link.standby.get(&key).await?.is_some_and(|kv| kv.value == "first"));
    }
    ensure!(lost > 0, "the copy was complete");
    let saved = std::fs::read_to_string(&file)?.lines().filter(|line| line.contains("modRevision")).count();
    ensure!(saved == lost, "{lost} values were not copied, and {saved} saved");
    ensure!(link.difference().await?.is_empty(), "{}", link.difference().await?);
    Ok(())
}
