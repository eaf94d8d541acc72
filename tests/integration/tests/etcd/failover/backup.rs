//! Every command that saves values has the same destinations.

use anyhow::ensure;
use etcd_sync_harness::saved_keys::read_saved_entries;

use super::*;

const LOST: &str = "/registry/configmaps/team-a/lost";
const FAILOVER: [&str; 3] = ["--yes", "--accept-unchecked", "--despite-live-primary=lose its writes"];

/// Runs a command in a pod with `--backup -`, and checks that stdout is a complete file with the lost value.
async fn ensure_saves_to_stdout(link: &Link, name: &str, more: &[&str]) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut args = vec![name.to_owned()];
    let flag = if name == "discard" { "--save-to" } else { "--backup" };
    args.extend(link.flags(&[&["--yes", flag, "-"], more].concat()));
    let environment = [("KUBERNETES_SERVICE_HOST", "127.0.0.1"), ("HOME", &folder.path().to_string_lossy())];
    let output = run_command_with(&args, &environment, WAIT_TIMEOUT).await?;
    // Remove a wrong file first, so that a failure leaves nothing behind.
    let has_file = std::fs::remove_file("-").is_ok();
    ensure!(output.is_complete() && !has_file && output.stderr.contains("are on stdout"), "{output:?}");
    let file = folder.path().join("saved.jsonl");
    std::fs::write(&file, &output.stdout)?;
    ensure!(read_saved_entries(&file) == [(LOST.into(), "lost".into())], "{output:?}");
    ensure!(output.stdout.lines().last().is_some_and(|line| line.starts_with(r#"{"end":1,"#)), "{output:?}");
    Ok(())
}

/// Promotes the standby while the primary keeps running.
async fn promoted_link() -> Result<Link> {
    let (link, daemon) = start_caught_up_link().await?;
    kill_leader(&link, &daemon).await?;
    let output = run(&link, "failover", tempfile::tempdir()?.path(), &FAILOVER).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(link)
}

#[tokio::test]
async fn prune_saves_to_stdout() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    link.standby.put(LOST, "lost").await?;
    ensure_saves_to_stdout(&link, "prune", &[]).await?;
    ensure!(link.standby.get(LOST).await?.is_none());
    Ok(())
}

#[tokio::test]
async fn rejoin_saves_to_stdout() -> Result<()> {
    let link = promoted_link().await?;
    link.primary.put(LOST, "lost").await?;
    ensure_saves_to_stdout(&link, "rejoin", &[]).await?;
    ensure!(link.primary.get(LOST).await?.is_none());
    Ok(())
}

#[tokio::test]
async fn discard_saves_to_stdout() -> Result<()> {
    let link = promoted_link().await?;
    link.standby.put(LOST, "lost").await?;
    let cluster = format!("--cluster={}", link.standby.endpoint(0));
    ensure_saves_to_stdout(&link, "discard", &[&cluster, "--stop-discarded-command=true"]).await?;
    ensure!(link.standby.get(LOST).await?.is_none());
    Ok(())
}
