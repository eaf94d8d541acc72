//! `etcd-sync rejoin`: makes the old primary the standby of the cluster that replaced it.

pub(super) mod context;
mod converge;
pub(super) mod differences;
pub mod flags;
pub mod handover;
pub(super) mod late_writes;
mod order;
pub mod plan;
mod report;
mod role;
pub(super) mod space;
pub(super) mod state;
pub(super) mod steps;
mod superseded;
mod switched;

use anyhow::{Context, Result};
use common_runtime::{Shutdown, interrupt};
use common_text::wrap;
use etcd_sync_config::Config;
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_model::direction::Purpose;
use etcd_sync_model::journal::{Command as RunCommand, Run, Step};
use etcd_sync_pair::cluster::listing::leased_keys;
use etcd_sync_pair::direction::directed;

use self::context::Rejoin;
use self::flags::{KEYS_SHOWN, RejoinArgs};
use self::handover::hand_over;
use self::plan::{Divergence, RejoinRefusal, StartingPoint, remaining_steps};
use self::report::{Attempt, RejoinReport, Skipped};
use self::state::RejoinState;
use self::steps::{EntryPoint, RejoinSteps};
use crate::kubernetes::volumes;
use crate::output::{
    self, CommandOutcome, Confirmation, Ending, OnRefusal, PARTLY_DONE, Question, Unconfirmed, is_refusal, palette,
    refuse, show,
};
use crate::switch::journal::Journal;
use crate::switch::plan::run_report;
use crate::switch::{AttemptResult, Executor, PreparedRun};

/// Saves the old primary's differing values, makes it a standby, copies the new primary's data, and compares both.
/// Exits with code 1 after a refusal, or if the result is incomplete.
pub async fn run(config: Config, options: RejoinArgs) -> Result<Ending> {
    let config = Box::pin(directed(config, Purpose::Rejoin { switched_back: options.switched_back })).await?;
    let rejoin = Rejoin::new(RunCommand::Rejoin, &config, &options)?;
    let command = Command { options: &options, rejoin: &rejoin, executor: rejoin.executor() };
    let mut report = RejoinReport::default();
    // Large futures are boxed, because an unoptimized build copies them on the stack of every caller.
    let result = Box::pin(command.run(&mut report)).await;
    Ok(Ending::new(report, result))
}

struct Command<'a> {
    options: &'a RejoinArgs,
    rejoin: &'a Rejoin<'a>,
    executor: Executor<'a>,
}

impl Command<'_> {
    async fn run(&self, report: &mut RejoinReport) -> Result<CommandOutcome> {
        if !self.options.already_switched
            && !self.options.switched_back
            && let Some(reason) = Box::pin(self.rejoin.never_switched()).await?
        {
            report.skipped = Some(Skipped { reason, is_idle: false });
            return Ok(CommandOutcome::Success);
        }
        Box::pin(self.complete_manual_switch()).await.on_refusal("nothing was changed")?;
        let state = Box::pin(self.rejoin.load_state()).await?;
        let result = match &state.start {
            StartingPoint::Standby(phase) => Box::pin(self.nothing_to_do(&state, phase.name(), report)).await,
            StartingPoint::RoleChanged(rejoining) => Box::pin(self.resume(&state, rejoining, report)).await,
            StartingPoint::Diverged(divergence) => Box::pin(self.begin(&state, *divergence, report)).await,
        };
        if report.attempt.as_ref().is_some_and(|attempt| attempt.done.role_changed) {
            result
        } else {
            result.on_refusal("the old primary was not changed")
        }
    }

    /// Promotes the cluster that users were switched to by hand, if there is one.
    async fn complete_manual_switch(&self) -> Result<()> {
        let RejoinArgs { already_switched, confirm, .. } = self.options;
        let Some(switched) = self.rejoin.detect_manual_switch().await? else { return Ok(()) };
        let prompt = wrap(&format!("WARNING: {switched}."), "", "")
            + "Type switched if users work on that cluster now, or press Enter to cancel: ";
        if confirm.dry_run {
            return refuse(RejoinRefusal::NotSwitched { switched, why: "A dry run does not promote it".to_owned() });
        }
        match output::confirm(&prompt, "switched", *already_switched)? {
            Confirmation::Yes => {}
            Confirmation::No(why) => {
                let why = match why {
                    Unconfirmed::OtherAnswer { .. } => why.to_string(),
                    _ => "There is no terminal to confirm this on. Pass --already-switched with --yes".to_owned(),
                };
                return refuse(RejoinRefusal::NotSwitched { switched, why });
            }
        }
        interrupt::set_note(PARTLY_DONE);
        let done = self.rejoin.promote_switched().await?;
        show(&wrap(&done, "", ""));
        Ok(())
    }

    async fn begin(
        &self,
        state: &RejoinState,
        divergence: Divergence,
        report: &mut RejoinReport,
    ) -> Result<CommandOutcome> {
        let order = self.rejoin.read_order().await?;
        if self.options.loser.is_none() && order.is_reclaimed() {
            let writes = self.rejoin.writes_of_both(state, divergence).await?;
            show(&writes.text(self.options.limit.unwrap_or(KEYS_SHOWN)));
            return refuse(RejoinRefusal::LoserNotNamed { endpoints: report.writes.insert(writes).endpoints.clone() });
        }
        order.check(self.options.loser.is_some()).or_else(refuse)?;
        let open = self.executor.open().await?;
        let (plan, growth) = self.rejoin.plan(state, divergence).await?;
        report.plan = Some(plan.clone());
        let backup = self.rejoin.backup(open.as_ref().map(Journal::run));
        if let Some(journal) = &open {
            show(&format!("{}\n", run_report::history_text(journal.run(), palette())));
        }
        let mut prepared = self.executor.prepare(open, plan.steps(backup.location().name()))?;
        // This cluster is not a standby, so repeat the role change even if an earlier attempt recorded it.
        prepared.run.repeat(Step::TakeRole);
        show(&(plan.text(self.options.limit, palette()) + &run_report::plan_text(&prepared.run)));
        self.rejoin.show_ending_pods(state).await?;
        self.warn_about_leases().await?;
        growth.show_and_check(&self.rejoin.pair, &backup).await?;
        if self.options.confirm.dry_run {
            report.run = Some(prepared.run);
            return Ok(CommandOutcome::Success);
        }
        backup.check_terminal()?;
        backup.check_later_values()?;
        let question = Question::for_keys(plan.to_save(), "rejoin").changing(plan.labels()[0], &plan.loss_text());
        self.options.confirm.ask_question(&question)?.or_refuse()?;
        let stop = Shutdown::on_signals().context("cannot listen for signals")?;
        let from = EntryPoint::Plan(&plan);
        let steps = RejoinSteps::new(self.rejoin, state, &stop, from, backup);
        self.carry_out(prepared, steps, report).await
    }

    /// This is no refusal, because a restarted etcd gives every lease its full time again.
    async fn warn_about_leases(&self) -> Result<()> {
        let scope = &self.rejoin.config.scope;
        let leased = leased_keys(&self.rejoin.pair.standby, scope, scope.plain_ranges()).await;
        let leased = LeasedKeys::of(&leased.context("the old primary cannot be read")?);
        if !leased.is_empty() {
            let warning = format!(
                "The old primary has keys with a lease: {leased}. If their application still uses this etcd, it will find \
                 the new primary's keys, and may act on them. A Patroni standby cluster would promote itself."
            );
            show(&wrap(&warning, "NOTE: ", "      "));
        }
        Ok(())
    }

    /// Continues after an earlier run has changed the role.
    async fn resume(
        &self,
        state: &RejoinState,
        rejoining: &Rejoining,
        report: &mut RejoinReport,
    ) -> Result<CommandOutcome> {
        show(&format!(
            "An earlier run made this cluster the standby of cluster {}.\nContinuing with the remaining steps.\n",
            rejoining.primary
        ));
        let open = self.executor.open().await?;
        let plan = match &open {
            Some(journal) => {
                show(&format!("\n{}\n", run_report::history_text(journal.run(), palette())));
                journal.run().plan.clone()
            }
            None => remaining_steps(rejoining),
        };
        let prepared = self.executor.prepare(open, plan)?;
        if self.options.confirm.dry_run {
            report.run = Some(prepared.run);
            return Ok(CommandOutcome::Success);
        }
        let stop = Shutdown::on_signals().context("cannot listen for signals")?;
        let steps = RejoinSteps::new(self.rejoin, state, &stop, EntryPoint::Role(rejoining), self.rejoin.backup(None));
        self.carry_out(prepared, steps, report).await
    }

    async fn carry_out(
        &self,
        prepared: PreparedRun,
        mut steps: RejoinSteps<'_>,
        report: &mut RejoinReport,
    ) -> Result<CommandOutcome> {
        let Rejoin { config, pair, .. } = self.rejoin;
        let with_volumes = volumes::pods_with_volumes(config, pair).await;
        let (run, error) = match Box::pin(self.executor.execute(prepared, &mut steps)).await {
            Ok(AttemptResult { run, error }) => (Some(run), error),
            Err(error) if is_refusal(&error) => return Err(error),
            Err(error) => (None, Some(error)),
        };
        if error.is_none() {
            hand_over(config, pair, &mut steps.done).await;
            report.manual_tasks.extend(volumes::new_standby_tasks(config, pair, with_volumes).await);
            report.manual_tasks.extend(volumes::cordons(config, &pair.standby).await.uncordon_task("the standby"));
        }
        // Report even after an error, because the role may have changed and values may be saved.
        let outcome = CommandOutcome::success_if(steps.done.is_good());
        let journal_copy = run.as_ref().map(|run| self.executor.journal_copy(run)).unwrap_or_default();
        report.attempt = Some(Attempt { done: steps.done, has_failed: error.is_some(), journal_copy });
        report.run = run;
        error.map_or(Ok(outcome), Err)
    }

    async fn nothing_to_do(
        &self,
        state: &RejoinState,
        phase: &str,
        report: &mut RejoinReport,
    ) -> Result<CommandOutcome> {
        let reason = format!("the old primary is already the standby of cluster {} ({phase})", state.clusters[1]);
        let is_idle = self.rejoin.is_idle_standby().await?;
        // Another command's run does not matter when there is nothing to do.
        let open = match self.executor.open().await {
            Err(error) if is_refusal(&error) => None,
            open => open?,
        };
        let mut run = None;
        if let Some(journal) = open {
            let plan = journal.run().plan.clone();
            let prepared = self.executor.prepare(Some(journal), plan)?;
            run = Some(if self.options.confirm.dry_run {
                prepared.run
            } else {
                self.record_end(state, prepared, &reason).await?
            });
        }
        let last = Journal::all(&self.rejoin.pair.standby, &self.rejoin.pair.keys).await?;
        report.run = run.or_else(|| last.into_iter().rfind(|run| run.command == RunCommand::Rejoin));
        report.skipped = Some(Skipped { reason, is_idle });
        Ok(CommandOutcome::success_if(!report.run.as_ref().is_some_and(run_report::has_warnings)))
    }

    /// Closes a run that was interrupted after its last step.
    async fn record_end(&self, state: &RejoinState, prepared: PreparedRun, why: &str) -> Result<Run> {
        show("An earlier run was interrupted before it recorded its end. Recording it now.\n");
        let stop = Shutdown::on_signals().context("cannot listen for signals")?;
        let mut steps = RejoinSteps::new(self.rejoin, state, &stop, EntryPoint::End(why), self.rejoin.backup(None));
        let AttemptResult { run, error } = Box::pin(self.executor.execute(prepared, &mut steps)).await?;
        show(&self.executor.journal_copy(&run).text());
        show("\n");
        error.map_or(Ok(run), Err)
    }
}
