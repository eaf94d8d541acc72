//! etcd accepts no writes while it loads the history for a watch. A failover waits for that, and reads a long history only once.

use anyhow::ensure;
use etcd_sync_harness::terminal::Terminal;

use super::*;
use crate::backlog::watched_events;
use crate::first_sync::await_checkpoint_covers_copy;
use crate::rewind::{await_recording, write_long_history};

/// A link whose primary and leader are dead. Another client has since edited every key on the standby.
async fn start_damaged_link() -> Result<Link> {
    let (link, daemon) = start_caught_up_link().await?;
    // Wait for this checkpoint, because after a compaction nothing else shows that the standby's keys were copied from
    // the primary.
    await_checkpoint_covers_copy(&link).await?;
    await_recording(&link).await?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    for key in config_keys(40) {
        link.standby.put(&key, "edited").await?;
    }
    Ok(link)
}

async fn start_failover_until_prompt(link: &Link, folder: &Path) -> Result<Terminal> {
    let terminal = Terminal::start(&command(link, "failover", folder, &["--accept-unchecked"]))?;
    terminal.wait_for("Type failover to continue", WAIT_TIMEOUT).await?;
    Ok(terminal)
}

#[tokio::test]
async fn a_failover_waits_for_a_stalled_standby() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let link = start_damaged_link().await?;
    let mut terminal = start_failover_until_prompt(&link, folder.path()).await?;
    link.standby.pause_member(0)?;
    terminal.type_line("failover")?;
    terminal.wait_for("cannot take the run lock", WAIT_TIMEOUT).await?;
    link.standby.resume_member(0)?;
    let (_, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(role(&link.standby, &link).await? == "primary", "{shown}");
    Ok(())
}

#[tokio::test]
async fn abandoning_a_run_does_not_wait_for_a_dead_standby() -> Result<()> {
    let (link, folder) =
        (Link::start(ClusterOptions::default(), ClusterOptions::default()).await?, tempfile::tempdir()?);
    link.standby.kill_all()?;
    let output = run(&link, "journal", folder.path(), &["--abandon"]).await?;
    ensure!(
        output.code == Some(2) && output.contains_text(&link.standby.endpoint(0)) && !output.contains_text("run lock"),
        "{output:?}"
    );
    Ok(())
}

#[tokio::test]
async fn failover_reads_a_long_history_only_once() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let link = start_damaged_link().await?;
    write_long_history(&link).await?;
    let mut terminal = start_failover_until_prompt(&link, folder.path()).await?;
    let before = watched_events(&link.standby).await?;
    terminal.type_line("failover")?;
    let (_, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(role(&link.standby, &link).await? == "primary", "{shown}");
    let after = watched_events(&link.standby).await?;
    ensure!(before >= 40.0 && after - before < 40.0, "watch events: {before} before the prompt, {after} in total");
    Ok(())
}

#[tokio::test]
async fn failover_detects_edited_key_deleted_during_prompt_despite_compaction() -> Result<()> {
    for compact in [false, true] {
        let folder = tempfile::tempdir()?;
        let link = start_damaged_link().await?;
        let mut terminal = start_failover_until_prompt(&link, folder.path()).await?;
        if compact {
            link.standby.compact(link.standby.revision().await?).await?;
        }
        link.standby.delete(&config_keys(1)[0]).await?;
        terminal.type_line("failover")?;
        let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
        let shown = shown.split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(status.code() == Some(1) && shown.contains("another client deleted 1 key"), "{compact}: {shown}");
        ensure!(role(&link.standby, &link).await? == "standby", "{shown}");
    }
    Ok(())
}
