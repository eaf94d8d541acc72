//! Plans, confirmations, countdowns and Ctrl-C on a terminal.

use anyhow::{Result, ensure};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::terminal::Terminal;

use super::Sites;
use crate::rewind::await_stored;

const PROMPT: &str = "or press Enter to cancel: ";
const SCREEN_LINES: usize = 24;

/// Waits for the prompt, checks the screen up to it, and returns its words.
async fn screen_at_prompt(terminal: &Terminal) -> Result<String> {
    terminal.wait_for(PROMPT, WAIT_TIMEOUT).await?;
    let lines = visible_lines(&terminal.shown());
    let screen = lines.join("\n");
    let rows: usize = lines.iter().map(|line| line.chars().count().div_ceil(80).max(1)).sum();
    ensure!(rows <= SCREEN_LINES, "{rows} rows:\n{screen}");
    ensure!(!screen.contains(" INFO ") && !screen.contains(" WARN ") && !screen.contains(" …\n"), "{screen}");
    ensure_numbered_without_gaps(&lines)?;
    Ok(screen.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// The lines as they remain on the screen. A carriage return lets later text replace a line.
fn visible_lines(shown: &str) -> Vec<String> {
    shown.lines().map(|line| line.rsplit('\r').next().unwrap_or_default().to_owned()).collect()
}

fn ensure_numbered_without_gaps(lines: &[String]) -> Result<()> {
    let numbers: Vec<usize> =
        lines.iter().filter_map(|line| line.get(..5)?.strip_suffix(' ')?.trim().parse().ok()).collect();
    ensure!(numbers.iter().copied().eq(1..=numbers.len()), "{}", lines.join("\n"));
    Ok(())
}

#[tokio::test]
async fn switchover_counts_down_and_explains_an_interruption() -> Result<()> {
    let sites = Sites::start(3).await?;
    let mut at_prompt = sites.terminal(&["switchover"])?;
    let screen = screen_at_prompt(&at_prompt).await?;
    ensure!(screen.contains("This promotes site-b, and stops the writes to site-a. No synchronized key"), "{screen}");
    at_prompt.interrupt()?;
    at_prompt.wait_for("Interrupted. This command has changed nothing.", WAIT_TIMEOUT).await?;

    let mut waiting = sites.terminal(&["switchover", "--yes"])?;
    waiting.wait_for("no write may arrive for another", WAIT_TIMEOUT).await?;
    waiting.interrupt()?;
    let (status, shown) = waiting.wait(WAIT_TIMEOUT).await?;
    let words = shown.split_whitespace().collect::<Vec<_>>().join(" ");
    let note =
        "stopped in the step stop-writers, which may be partly done. These steps are done: mark-primary-demoted.";
    ensure!(!status.success() && words.contains(note) && words.contains("run the same command again"), "{shown}");
    ensure!(words.contains("writes synchronized keys to site-a.") && !shown.contains(" INFO "), "{shown}");
    Ok(())
}

#[tokio::test]
async fn failover_and_rejoin_fit_one_screen_and_repeat_the_site_and_the_loss() -> Result<()> {
    let sites = Sites::start(30).await?;
    sites.daemon.terminate(WAIT_TIMEOUT).await?;
    sites.monitor.kill()?;
    for number in 0..30 {
        sites.link.primary.put(format!("/app/lost/{number}"), "lost").await?;
    }
    sites.link.primary.delete(super::key(0)).await?;
    sites.link.primary.kill_all()?;
    let mut failover = sites.terminal(&["failover", "--silent-for=4s"])?;
    let screen = screen_at_prompt(&failover).await?;
    ensure!(screen.contains("This promotes site-b. Writes after "), "{screen}");
    ensure!(failover.shown().contains("waiting for an answer for another"), "{}", failover.shown());
    failover.type_line("failover")?;
    let (_, shown) = failover.wait(WAIT_TIMEOUT).await?;
    let progress = shown.split(PROMPT).nth(1).and_then(|rest| rest.split_once("The failover is complete"));
    ensure!(progress.is_some(), "{shown}");
    ensure_numbered_without_gaps(&visible_lines(progress.unwrap_or_default().0))?;

    sites.link.standby.delete(super::key(1)).await?;
    sites.link.primary.restart_all().await?;
    let backup = format!("--backup={}", sites.folder.path().join("saved").display());
    let screen = screen_at_prompt(&sites.terminal(&["rejoin", &backup])?).await?;
    ensure!(screen.contains("This changes site-a. It loses 31 values, saved first."), "{screen}");
    Ok(())
}

#[tokio::test]
async fn restore_of_many_keys_counts_them() -> Result<()> {
    let sites = Sites::start(50).await?;
    let to = format!("--to=revision:{}", sites.link.primary.revision().await?);
    // Other keys stay, so that the brake does not engage.
    sites.link.primary.etcdctl(&["del", &super::key(0), &super::key(40)]).await?;
    sites.link.await_caught_up(WAIT_TIMEOUT).await?;
    await_stored(&sites.link).await?;
    let screen = screen_at_prompt(&sites.terminal(&["rewind", "restore", &to])?).await?;
    ensure!(screen.contains("40 to restore") && screen.contains("This changes site-a. Nothing is deleted"), "{screen}");
    let listed = sites.run(&["rewind", "restore", &to, "--dry-run", "--limit=0"]).await?;
    ensure!(listed.stdout.matches("/app/settings/").count() == 40, "{listed:?}");
    Ok(())
}
