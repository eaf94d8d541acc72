//! The undo log, `rewind list` and `rewind restore` on real etcds. `failover::rewind` tests `failover --to`.

mod cost;
mod discovery;
mod gaps;
mod large_history;
mod log;
mod printed;
mod promotion;
mod restore;
mod saved;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::{Daemon, Output, run_command, run_command_with};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_pair::undo_log::UNSTORED_REVISIONS_MAX;
use futures_util::stream::{StreamExt, TryStreamExt, iter};
use serde_json::{Value, json};

pub const HEAD: &str = "/etcd-sync/default/undo-log/head";

/// The log's head, or null if the link has no log.
pub async fn head(link: &Link) -> Result<Value> {
    Ok(link.standby.get(HEAD).await?.map(|kv| serde_json::from_slice(&kv.value)).transpose()?.unwrap_or_default())
}

/// Waits until the stored log covers the standby's present revision, which it returns.
pub async fn await_stored(link: &Link) -> Result<Revision> {
    let revision = link.standby.revision().await?;
    // The leader of an idle pair stores its position only once a minute.
    for _ in 0..5 {
        link.standby.put("/unrelated", "").await?;
    }
    await_until("the undo log is stored", WAIT_TIMEOUT, || async {
        let head = head(link).await?;
        Ok((head["span"]["cursor"].as_i64() < Some(revision)).then(|| head.to_string()))
    })
    .await?;
    Ok(revision)
}

/// Waits until the standby has caught up and its changes are being recorded.
pub async fn await_recording(link: &Link) -> Result<()> {
    link.await_caught_up(WAIT_TIMEOUT).await?;
    await_until("the undo log has begun", WAIT_TIMEOUT, || async {
        let head = head(link).await?;
        Ok(head["span"].is_null().then(|| head.to_string()))
    })
    .await
}

/// Advances the standby by more revisions than a promotion adds to the undo log. No watch of the link receives them.
pub async fn write_long_history(link: &Link) -> Result<()> {
    const WRITES_AT_ONCE: usize = 64;
    let write = |_| async { link.standby.put("/unrelated", "").await.map(drop) };
    iter(0..=UNSTORED_REVISIONS_MAX).map(write).buffer_unordered(WRITES_AT_ONCE).try_collect().await
}

/// Starts a link whose primary has these objects.
async fn start_link(keys: &[String], flags: &[&str]) -> Result<(Link, Daemon)> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in keys {
        link.primary.put(key, object(key, "first")).await?;
    }
    let daemon = link.daemon(flags)?;
    await_recording(&link).await.with_context(|| daemon.tail())?;
    Ok((link, daemon))
}

fn config_maps(namespace: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("/registry/configmaps/{namespace}/{number:03}")).collect()
}

fn object(key: &str, data: &str) -> String {
    let metadata = json!({"name": key.rsplit('/').next(), "uid": key});
    json!({"apiVersion": "v1", "kind": "Any", "metadata": metadata, "data": data}).to_string()
}

fn arguments(link: &Link, command: &str, more: &[&str]) -> Vec<String> {
    ["rewind", command].map(str::to_owned).into_iter().chain(link.flags(more)).collect()
}

pub async fn rewind(link: &Link, command: &str, more: &[&str]) -> Result<Output> {
    run_command(&arguments(link, command, more)).await
}

/// The flag for the primary's present revision.
async fn to_now(link: &Link) -> Result<String> {
    Ok(format!("--to=revision:{}", link.primary.revision().await?))
}

/// The flags of each command that `rewind list` prints.
async fn printed_flags(link: &Link, more: &[&str]) -> Result<Vec<Vec<String>>> {
    let listed = rewind(link, "list", more).await?;
    ensure!(listed.code == Some(0), "{listed:?}");
    let commands = listed.stdout.lines().filter_map(|line| line.trim().strip_prefix("etcd-sync rewind restore "));
    commands.map(crate::advice::shell_words).collect()
}

/// Runs `rewind restore --yes` with printed flags and further ones.
async fn restore_with(link: &Link, printed: &[String], more: &[&str]) -> Result<Output> {
    let flags: Vec<&str> = printed.iter().map(String::as_str).chain(more.iter().copied()).chain(["--yes"]).collect();
    rewind(link, "restore", &flags).await
}

/// Runs a command with `--yes` as in the console pod, where values are saved in etcd.
async fn run_in_pod(link: &Link, words: &[&str]) -> Result<Output> {
    let args: Vec<String> = words.iter().map(|&word| word.to_owned()).chain(link.flags(&["--yes"])).collect();
    let home = tempfile::tempdir()?;
    let environment = [("KUBERNETES_SERVICE_HOST", "127.0.0.1"), ("HOME", &home.path().to_string_lossy())];
    run_command_with(&args, &environment, WAIT_TIMEOUT).await
}

/// Kills the primary and the synchronizer, and promotes the standby.
async fn fail_over(link: &Link, daemon: Option<Daemon>) -> Result<()> {
    link.primary.kill_all()?;
    if let Some(daemon) = daemon {
        daemon.kill()?;
        link.expire_leader().await?;
    }
    let output = run_in_pod(link, &["failover", "--accept-unchecked"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}

async fn await_brake(link: &Link, daemon: &Daemon) -> Result<()> {
    await_until("the approval request is stored", WAIT_TIMEOUT, || async {
        Ok(link.standby.get(&link.keys.approval_request).await?.is_none().then(|| daemon.tail()))
    })
    .await
}
