//! A switchover that waits between its preflight and its comparison.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_model::journal::{Step, StepOutcome, StepStatus};
use tempfile::TempDir;

use crate::failover::{command, journal, role};

pub const INCREMENTAL: &str = "incremental comparison, because all changes since the preflight were watched";

/// A switchover whose step `stop-writers` lasts until [`Switchover::finish`].
pub struct Switchover<'a> {
    link: &'a Link,
    terminal: Terminal,
    folder: TempDir,
}

impl<'a> Switchover<'a> {
    pub async fn at_prompt(link: &'a Link, flags: &[&str]) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        // A resumed run must have the same command, so the path is in a variable.
        let stop = r#"--stop-writers-command=echo gate reached; until [ -e "$GATE" ]; do sleep 0.1; done"#;
        let args = command(link, "switchover", folder.path(), &[&[stop], flags].concat());
        let terminal = Terminal::start_with(&args, &[("GATE", &folder.path().join("gate").to_string_lossy())])?;
        terminal.wait_for("Type switchover to continue", WAIT_TIMEOUT).await?;
        Ok(Switchover { link, terminal, folder })
    }

    /// Runs up to the step `stop-writers`.
    pub async fn start(link: &'a Link, flags: &[&str]) -> Result<Self> {
        Self::at_prompt(link, flags).await?.confirm().await
    }

    pub async fn confirm(mut self) -> Result<Self> {
        self.terminal.type_line("switchover")?;
        self.terminal.wait_for("gate reached", WAIT_TIMEOUT).await?;
        Ok(self)
    }

    /// Confirms the plan, and checks that the run ends without touching the primary.
    pub async fn confirm_and_fail_preflight(mut self, expected: &str) -> Result<()> {
        self.terminal.type_line("switchover")?;
        let (_, shown) = self.terminal.wait(WAIT_TIMEOUT).await?;
        let run = journal(self.link).await?.pop().context("the journal is empty")?;
        ensure!(
            run.outcome(Step::Preflight)
                .is_some_and(|outcome| outcome.status == StepStatus::Failed && outcome.message.contains(expected)),
            "{shown}"
        );
        ensure!(run.last(Step::MarkPrimaryDemoted).is_none(), "{shown}");
        Ok(())
    }

    pub async fn await_fallback(&self) -> Result<()> {
        self.terminal.wait_for("changes cannot be followed", WAIT_TIMEOUT).await
    }

    /// Lets the run end. Checks the standby's role, and the text of the step `compare`.
    pub async fn finish(self, expected_role: &str, expected: &[&str]) -> Result<()> {
        std::fs::write(self.folder.path().join("gate"), "")?;
        let (_, shown) = self.terminal.wait(WAIT_TIMEOUT).await?;
        let run = journal(self.link).await?.pop().context("the journal is empty")?;
        let compared = run.outcome(Step::Compare).map_or("", StepOutcome::message);
        for text in expected {
            ensure!(compared.contains(text), "compare does not say {text:?}:\n{shown}");
        }
        ensure!(role(&self.link.standby, self.link).await? == expected_role, "{shown}");
        Ok(())
    }
}

/// Kills the synchronizer, but leaves an election key. The link then counts as streaming, and nothing is repaired.
pub async fn freeze(link: &Link, daemon: &Daemon) -> Result<()> {
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    let candidates = link.candidates().await?;
    link.standby.put([&link.keys.leader_prefix[..], b"frozen"].concat(), "frozen").await?;
    daemon.kill()?;
    // Delete the synchronizer's election key, so that any transaction still in flight fails.
    for candidate in candidates {
        link.standby.delete(&candidate.key).await?;
    }
    Ok(())
}

/// Moves the checkpoint to the primary's revision without copying anything, as a faulty synchronizer would.
pub async fn skip_changes(link: &Link) -> Result<()> {
    let head = link.primary.revision().await?;
    edit_checkpoint(link, |checkpoint| checkpoint.revision = PrimaryRevision(head)).await
}

pub async fn edit_checkpoint(link: &Link, edit: impl FnOnce(&mut Checkpoint)) -> Result<()> {
    let mut checkpoint = link.checkpoint().await?.context("there is no checkpoint")?;
    edit(&mut checkpoint);
    link.standby.put(&link.keys.checkpoint, checkpoint.encode()).await.map(drop)
}

/// Writes `count` keys whose names start with `prefix`.
pub async fn put_many(cluster: &Cluster, prefix: &str, count: usize) -> Result<()> {
    let client = cluster.client();
    let put = |index| Op::Put { key: format!("{prefix}{index:05}").into(), value: "first".into(), lease: 0 };
    for first in (0..count).step_by(100) {
        client.txn(Txn { success: (first..count.min(first + 100)).map(put).collect(), ..Txn::default() }).await?;
    }
    Ok(())
}
