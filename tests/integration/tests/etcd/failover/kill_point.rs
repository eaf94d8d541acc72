//! Kills a command at an exact point, while a relay holds one of its requests for the journal.

use std::process::Stdio;

use etcd_sync_harness::daemon::{clean_command, run_command};
use etcd_sync_harness::process::Process;
use etcd_sync_harness::relay::{Breakpoint, HeldMessage, Relay, RelayOptions};
use etcd_sync_harness::tools;
use etcd_sync_pair::Side;
use tokio::sync::mpsc;

use super::*;

/// A point within a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KillPoint {
    /// The journal has the step's start, and the step has done nothing yet.
    Started,
    /// The step has done its work, and the journal does not have its outcome.
    Unrecorded,
    /// The journal has the step's outcome.
    Ended,
}

impl KillPoint {
    pub(super) const ALL: [KillPoint; 3] = [KillPoint::Started, KillPoint::Unrecorded, KillPoint::Ended];
}

/// A failover or a switchover. All its attempts use one relay, because a run can resume only with the same endpoints.
pub struct KillableSwitch<'a> {
    link: &'a Link,
    args: Vec<String>,
    relay: Relay,
    messages: mpsc::UnboundedReceiver<HeldMessage>,
}

impl<'a> KillableSwitch<'a> {
    pub async fn new(link: &'a Link, mut args: Vec<String>) -> Result<Self> {
        let (held, messages) = mpsc::unbounded_channel();
        let breakpoint = Some(Breakpoint { fragment: b"/journal/", held, passes_others: false });
        let relay = Relay::in_front_of(&link.standby, RelayOptions { breakpoint, ..RelayOptions::default() }).await?;
        args.retain(|arg| !arg.starts_with("--standby-endpoints="));
        args.push(relay.flag(Side::Standby));
        Ok(KillableSwitch { link, args, relay, messages })
    }

    /// Starts an attempt, and kills it in a step. Returns whether the journal shows that step as unfinished.
    pub async fn kill_at(&mut self, step: Step, point: KillPoint) -> Result<bool> {
        let before = open_run(self.link).await?;
        // A completed step will not be reached again.
        let is_finished =
            before.as_ref().is_some_and(|run| run.is_finished(step) && step.prepares(run.command).is_none());
        if is_finished || is_run_complete(self.link).await? {
            return Ok(false);
        }
        let attempt = before.map_or(0, |run| run.attempts.len());
        let mut process = self.spawn()?;
        let message = tokio::time::timeout(WAIT_TIMEOUT, self.advance_to(attempt, step, point))
            .await
            .with_context(|| format!("attempt {attempt} never came to {point:?} in {}", step.name()))??;
        process.kill()?;
        drop(message);
        self.link.expire_run_lock().await?;
        is_unfinished(self.link, step).await
    }

    /// Runs the first attempt to its end, and lets `action` happen when a step has just started.
    pub(super) async fn run_with_action_at(
        &mut self,
        step: Step,
        action: impl Future<Output = Result<()>>,
    ) -> Result<Output> {
        let args = self.args.clone();
        let interrupt = async {
            let message = tokio::time::timeout(WAIT_TIMEOUT, self.advance_to(0, step, KillPoint::Started))
                .await
                .with_context(|| format!("the command never came to {}", step.name()))??;
            action.await?;
            self.relay.stop_withholding();
            message.release();
            Ok(())
        };
        Ok(tokio::try_join!(run_command(&args), interrupt)?.0)
    }

    /// Runs the last attempt to its end.
    pub async fn finish(self) -> Result<Output> {
        self.relay.stop_withholding();
        run_command(&self.args).await
    }

    fn spawn(&self) -> Result<Process> {
        let mut program = clean_command(&tools::etcd_sync()?, &[]);
        program.args(&self.args).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        Process::spawn("etcd-sync", program)
    }

    /// Releases messages until the command is at a point, and returns the one that keeps it there.
    async fn advance_to(&mut self, attempt: usize, step: Step, point: KillPoint) -> Result<HeldMessage> {
        let mut message = self.next_message().await?;
        while !is_in_journal(self.link, attempt, step, point).await? {
            message.release();
            message = self.next_message().await?;
        }
        if point == KillPoint::Unrecorded && is_unfinished(self.link, step).await? {
            // The held message confirms the step's start. The next one records its outcome.
            message.release();
            message = self.next_message().await?;
        }
        Ok(message)
    }

    async fn next_message(&mut self) -> Result<HeldMessage> {
        self.messages.recv().await.context("the relay has stopped")
    }
}

/// Whether an attempt has written the last journal entry before a point.
async fn is_in_journal(link: &Link, attempt: usize, step: Step, point: KillPoint) -> Result<bool> {
    let Some(run) = open_run(link).await? else { return is_run_complete(link).await };
    let record = run.last(step).filter(|record| record.attempt == attempt);
    Ok(record.is_some_and(|record| point != KillPoint::Ended || record.outcome.is_some()))
}

async fn is_unfinished(link: &Link, step: Step) -> Result<bool> {
    let run = open_run(link).await?;
    Ok(run.is_some_and(|run| run.last(step).is_some_and(|record| record.outcome.is_none())))
}

async fn is_run_complete(link: &Link) -> Result<bool> {
    Ok(open_run(link).await?.is_none() && role(&link.standby, link).await? == "primary")
}
