//! `prune` and `restore` verify the recorded scope, primary and phase, and that replication is not paused.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::state::{Condition, Phase};
use etcd_sync_harness::daemon::{Output, run_command};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::tools;
use etcd_sync_pair::Side;
use tempfile::TempDir;

use super::{SECRET, create_surplus_keys, link, run, standby_contents};

/// A link that has caught up, and a file with six surplus keys that were pruned from it.
async fn start_pruned_link() -> Result<(Link, TempDir, String)> {
    let link = link(2).await?;
    create_surplus_keys(&link).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved").display().to_string();
    let output = run(&link, "prune", &["--yes", &format!("--backup={file}")]).await?;
    ensure!(output.code == Some(0), "{}{}", output.stdout, output.stderr);
    Ok((link, folder, file))
}

/// Checks that `restore` refuses with this text and changes nothing.
async fn ensure_restore_refused(link: &Link, more: &[&str], words: &str) -> Result<()> {
    let before = standby_contents(link).await?;
    let output = run(link, "restore", &[&["--yes"], more].concat()).await?;
    ensure!(output.code == Some(1) && output.stderr.contains(words), "{words:?}: {}{}", output.stdout, output.stderr);
    ensure!(standby_contents(link).await? == before, "restored despite: {words}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_is_refused_if_scope_differs_from_daemon() -> Result<()> {
    let (link, _folder, file) = start_pruned_link().await?;
    let flag = "--exclude-namespace=apps";
    ensure_restore_refused(&link, &[&file, flag], "this command and the synchronizer have different scopes").await?;
    ensure_restore_refused(
        &link,
        &[&file, "--rule=include nodes name=own"],
        "this command and the synchronizer have different scopes",
    )
    .await?;
    let output = run(&link, "prune", &["--yes", flag, &format!("--backup={file}-2")]).await?;
    ensure!(
        output.code == Some(2) && output.stderr.contains("this command and the synchronizer have different scopes"),
        "{}",
        output.stderr
    );

    // Once the daemon uses the new scope, it applies to each key.
    let daemon = link.daemon(&[flag, "--checkpoint-interval=100ms"])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let before = standby_contents(&link).await?;
    let output = run(&link, "restore", &["--yes", &file, flag]).await?;
    ensure!(output.code == Some(1) && output.stdout.contains("6  NOT restored: not in scope"), "{}", output.stdout);
    ensure!(standby_contents(&link).await? == before, "restored a key out of scope");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_is_refused_during_a_copy() -> Result<()> {
    let (link, _folder, file) = start_pruned_link().await?;
    let complete_checkpoint = link.checkpoint().await?.context("no checkpoint")?;
    for (phase, words) in [(Phase::FirstSync, "first-sync is not complete"), (Phase::Resync, "resync is not complete")]
    {
        let mut copying = complete_checkpoint.clone();
        copying.phase = phase;
        link.standby.put(&link.keys.checkpoint, copying.encode()).await?;
        ensure_restore_refused(&link, &[&file], words).await?;
    }
    link.standby.delete(&link.keys.checkpoint).await?;
    ensure_restore_refused(&link, &[&file], "has never synchronized into this standby").await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_is_refused_if_primary_differs_from_recorded_one() -> Result<()> {
    let (link, _folder, file) = start_pruned_link().await?;
    let before = standby_contents(&link).await?;
    let unrelated = Cluster::start(ClusterOptions::default()).await?;
    for more in [&["--yes"][..], &["--yes", "--without-primary"]] {
        let mut args = vec!["restore".to_owned(), file.clone()];
        args.extend(more.iter().map(|&flag| flag.to_owned()));
        args.extend(unrelated.flags(Side::Primary).into_iter().chain(link.standby.flags(Side::Standby)));
        let output = run_command(&args).await?;
        ensure!(output.code == Some(1) && output.stderr.contains("check --primary-endpoints"), "{}", output.stderr);
    }
    ensure!(standby_contents(&link).await? == before, "another primary was believed");

    link.primary.kill_all()?;
    ensure_restore_refused(&link, &[&file], "pass --without-primary").await?;
    let output = run(&link, "restore", &["--yes", "--without-primary", &file]).await?;
    ensure!(output.code == Some(0), "{}{}", output.stdout, output.stderr);
    ensure!(output.contains_text("The primary does not respond"), "{output:?}");
    assert_eq!(standby_contents(&link).await?.len(), before.len() + 6);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_deleted_while_replication_is_paused() -> Result<()> {
    let link = link(2).await?;
    create_surplus_keys(&link).await?;
    let before = standby_contents(&link).await?;
    let condition = Condition {
        reason: Default::default(),
        paused: "the primary's history went back".into(),
        since_ms: UnixMs(1),
        holder: "somebody".into(),
    };
    link.standby.put(&link.keys.condition, serde_json::to_vec(&condition)?).await?;
    let folder = tempfile::tempdir()?;
    let backup = format!("--backup={}", folder.path().join("saved").display());
    let output = run(&link, "prune", &["--yes", &backup]).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("replication is paused"), "{}", output.stderr);
    ensure!(output.stderr.contains("the primary's history went back"), "{}", output.stderr);
    ensure!(standby_contents(&link).await? == before, "deleted while replication was paused");
    Ok(())
}

/// Leased keys are filtered, so one on the primary blocks neither pruning nor restoring the standby's key.
#[tokio::test(flavor = "multi_thread")]
async fn leased_key_on_primary_blocks_neither_prune_nor_restore() -> Result<()> {
    let link = link(2).await?;
    let key = Bytes::from_static(b"/registry/configmaps/apps/leased");
    let granted = link.primary.etcdctl(&["lease", "grant", "600"]).await?;
    let lease = granted.split(' ').nth(1).and_then(|id| i64::from_str_radix(id, 16).ok()).context("no lease")?;
    let put = Op::Put { key: key.clone(), value: SECRET.into(), lease };
    link.primary.client().txn(Txn { success: vec![put], ..Txn::default() }).await?;
    link.standby.put(&key, SECRET).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("saved").display().to_string();
    let output = run(&link, "prune", &["--yes", &format!("--backup={file}")]).await?;
    ensure!(output.code == Some(0) && output.stdout.contains("Deleted: 1 "), "{}{}", output.stdout, output.stderr);
    ensure!(link.standby.get(&key).await?.is_none());
    let output = run(&link, "restore", &["--yes", &file]).await?;
    ensure!(output.code == Some(0) && output.stdout.contains("1  restored"), "{}{}", output.stdout, output.stderr);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn values_saved_in_a_pod_outlive_the_pod() -> Result<()> {
    let link = link(2).await?;
    create_surplus_keys(&link).await?;
    let before = standby_contents(&link).await?;
    let folder = tempfile::tempdir()?;
    let in_pod = async |more: &[&str]| {
        let mut args = vec!["prune".to_owned()];
        args.extend(link.flags(more));
        let mut command = Command::new(tools::etcd_sync()?);
        command.args(args).env_clear().env("KUBERNETES_SERVICE_HOST", "127.0.0.1");
        command.current_dir(folder.path()).stdin(Stdio::null());
        let output = tokio::task::spawn_blocking(move || command.output()).await??;
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        anyhow::Ok(Output { code: output.status.code(), stdout: text(output.stdout), stderr: text(output.stderr) })
    };
    let output = in_pod(&["--dry-run"]).await?;
    ensure!(output.code == Some(0) && output.stdout.contains("6 of 6 surplus keys"), "{}", output.stderr);
    let output = in_pod(&["--yes"]).await?;
    ensure!(output.code == Some(0) && output.stdout.contains("restore --saved"), "{}{}", output.stdout, output.stderr);
    ensure!(
        standby_contents(&link).await? != before && folder.path().read_dir()?.next().is_none(),
        "{}",
        output.stdout
    );
    let output = link.run("restore", &["--saved", "--yes"]).await?;
    ensure!(output.code == Some(0) && output.stdout.contains("6  restored"), "{}{}", output.stdout, output.stderr);

    // Create more data than can be saved in the standby's etcd.
    let large = "x".repeat(1 << 20);
    for number in 0..65 {
        link.standby.put(&format!("/registry/configmaps/team-a/large-{number}"), &large).await?;
    }
    let output = in_pod(&["--yes"]).await?;
    ensure!(
        output.code == Some(1) && output.stderr.contains("pass --backup FILE on a persistent volume"),
        "{}",
        output.stderr
    );
    let output = in_pod(&["--yes", &format!("--backup={}", folder.path().join("saved").display())]).await?;
    ensure!(output.code == Some(0), "{}{}", output.stdout, output.stderr);
    Ok(())
}
