//! The plan, the confirmation and the execution that a switchover and a failover share.

use anyhow::{Result, bail};
use etcd_sync_model::journal::{Command, PlannedStep, Run, State, Step, loss_report};
use etcd_sync_pair::cluster::space::SpaceEstimate;
use etcd_sync_pair::migrate::move_roles;
use tokio::sync::Notify;

use super::execute::{AttemptResult, PreparedRun};
use super::plan::{SwitchRefusal, has_urgent_tasks, leased_keys_warning, run_report};
use super::report::{Stage, SwitchReport};
use super::steps::{SwitchSteps, guard_demoted};
use super::{Context, space};
use crate::checks::liveness::share_sighting;
use crate::output::text::labelled;
use crate::output::{CommandOutcome, Ending, Next, Question, Refused};
use crate::write_back::undo_log::expire_if_promoted;

/// A switch that has passed its checks.
pub struct CheckedSwitch<'a> {
    pub prepared: PreparedRun,
    pub steps: SwitchSteps<'a>,
}

/// Prepares to start or resume a switch.
pub async fn prepare_switch(context: &Context<'_>, command: Command, plan: Vec<PlannedStep>) -> Result<PreparedRun> {
    let executor = context.executor(command);
    let open = executor.open().await?;
    if let Some(error) = &context.platform_error {
        bail!("the standby cannot be read, so nothing was changed. Run the command again: {error}");
    }
    let mut prepared = executor.prepare(open, plan)?;
    prepared.run.without_platform = !context.has_platform;
    prepared.run.distribution = context.distribution;
    Ok(prepared)
}

impl Context<'_> {
    /// Ends the decision on a switch that has passed its checks: adds its plan to `text`, and asks for its confirmation.
    pub fn present(&self, report: &mut SwitchReport, space: Option<&SpaceEstimate>, text: &mut Vec<String>) -> Next {
        let confirm = self.procedure.confirm;
        report.stage = if confirm.dry_run { Stage::DryRun } else { Stage::NotStarted };
        let run = &report.run;
        // Without a prompt, the steps of a failover follow at once, and would repeat the plan.
        if confirm.dry_run || !confirm.yes || run.command != Command::Failover {
            let warning = leased_keys_warning(run).filter(|_| run.command == Command::Failover);
            text.push(
                run_report::plan_text(run) + &warning.map(|warning| labelled("NOTE: ", &warning)).unwrap_or_default(),
            );
            // A rewind shows its estimate with its changes.
            text.push(space::text(space.filter(|_| run.rewind_target().is_none())));
        }
        Next::Confirm(self.question(run))
    }

    fn question(&self, run: &Run) -> Question {
        let labels = self.config.labels();
        let stop =
            if stops_primary(run) { format!(", and stops the writes to {}", labels.primary) } else { String::new() };
        let change = format!("This promotes {}{stop}.", labels.standby);
        Question::for_word(run.command.name()).after(&format!("{change} {}", loss_report::reminder(&run.account())))
    }

    /// Stores what a refused switch has found out, because its reading writes nothing.
    pub async fn record_refusal(&self, ending: &Ending) -> Result<()> {
        match ending.refusal().and_then(Refused::as_ref) {
            // An earlier release promoted one link at a time. The migration stops its replicas on the other links.
            Some(SwitchRefusal::IsPrimary { .. }) if !self.procedure.confirm.dry_run => {
                move_roles(&self.pair.standby).await?;
            }
            Some(SwitchRefusal::Risk { risk, .. }) => share_sighting(&self.pair, risk.objection.alive()).await,
            _ => {}
        }
        Ok(())
    }
}

impl CheckedSwitch<'_> {
    pub async fn execute(mut self, report: &mut SwitchReport) -> Result<CommandOutcome> {
        let context = self.steps.context;
        let executor = context.executor(report.run.command);
        let id = self.prepared.run.id.clone();
        let is_demoted = self.prepared.run.command == Command::Switchover || stops_primary(&self.prepared.run);
        let ended = Notify::new();
        let attempt = async {
            let result = executor.execute(self.prepared, &mut self.steps).await;
            context.promoted.notify_one();
            ended.notify_one();
            result
        };
        let guard_old_primary = async {
            if is_demoted {
                context.promoted.notified().await;
                guard_demoted(context, &id, &ended).await;
            }
        };
        let AttemptResult { run, .. } = tokio::join!(Box::pin(attempt), guard_old_primary).0?;
        if run.is_finished(Step::Promote) {
            expire_if_promoted(context.config, &context.pair.standby).await;
        }
        let outcome = match run.state {
            _ if has_urgent_tasks(&run) => CommandOutcome::ActionRequired,
            State::Completed => CommandOutcome::Success,
            State::Open | State::Abandoned | State::Undone => CommandOutcome::Differences,
        };
        let stage = Stage::Attempted(executor.journal_copy(&run));
        *report = SwitchReport { stage, run, started: self.steps.into_started() };
        Ok(outcome)
    }
}

fn stops_primary(run: &Run) -> bool {
    run.plan.iter().any(|planned| planned.step == Step::StopWriters && !planned.is_skipped())
}
