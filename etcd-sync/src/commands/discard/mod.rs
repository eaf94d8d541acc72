//! `etcd-sync discard`: a promoted cluster drops its own writes and becomes the standby again.
//!
//! `pair.standby` is the discarded cluster and holds the journal. `pair.primary` is the kept cluster.

pub mod flags;
pub mod plan;
mod report;
mod runs;
pub(super) mod state;
mod steps;
mod tally;
mod waiting;
mod writers;

use anyhow::{Context, Result};
use common_runtime::Shutdown;
use common_text::wrap;
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::journal::redact::redacted_command;
use etcd_sync_model::journal::{Command, Step};
use etcd_sync_pair::pair::Pair;

use self::flags::DiscardConfig;
use self::plan::{DiscardPlan, DiscardRefusal, check_kept, dns_reminder, planned_after_role_change, select};
use self::report::{Attempt, DiscardReport};
use self::state::{Observed, State};
use self::steps::DiscardSteps;
use self::tally::PlanBuilder;
use super::rejoin::context::Rejoin;
use super::rejoin::flags::KEYS_SHOWN;
use super::rejoin::space::Growth;
use super::rejoin::steps::EntryPoint;
use crate::commands::rejoin::handover::hand_over;
use crate::commands::rejoin::plan::{Divergence, StartingPoint};
use crate::kubernetes::volumes;
use crate::output::task::ManualTask;
use crate::output::{CommandOutcome, Ending, OnRefusal, Question, is_refusal, palette, refuse, show};
use crate::switch::journal::Journal;
use crate::switch::plan::run_report;
use crate::switch::{AttemptResult, Executor, PreparedRun};

/// Confirms the plan, saves the differences, changes the role, copies and compares. Exits with code 1 after a refusal,
/// or if the result is incomplete.
pub async fn run(config: Config, options: DiscardConfig) -> Result<Ending> {
    let mut report = DiscardReport::default();
    // Large futures are boxed, because an unoptimized build copies them on the stack of every caller.
    let mut result = Box::pin(discard(config, &options, &mut report)).await;
    if report.attempt.is_none() {
        result = result.on_refusal("this call changed no data");
    }
    Ok(Ending::new(report, result))
}

async fn discard(config: Config, options: &DiscardConfig, report: &mut DiscardReport) -> Result<CommandOutcome> {
    let pair = Pair::new(&config)?;
    let (primary, standby) = tokio::try_join!(
        Observed::read(&pair.primary, &pair.keys, &config.primary),
        Observed::read(&pair.standby, &pair.keys, &config.standby)
    )?;
    let clusters = Sides { primary: &primary.cluster, standby: &standby.cluster };
    // After a switch and a rejoin, the promoted cluster can be the configured primary.
    let (config, discarded, kept) = match select(options.cluster.as_deref(), clusters).or_else(refuse)? {
        Side::Standby => (config, standby, primary),
        Side::Primary => (config.reversed(), primary, standby),
    };
    let shared = Rejoin::new(Command::Discard, &config, &options.shared)?;
    let state = Box::pin(State::load(&shared, discarded, kept)).await?;
    let discard = Discard { options, shared: &shared, executor: shared.executor(), state: &state };
    match &state.rejoin_state.start {
        StartingPoint::Diverged(divergence) => Box::pin(discard.begin(*divergence, report)).await,
        StartingPoint::RoleChanged(rejoining) => {
            show("An earlier run made this cluster the standby. Continuing with the copy.\n");
            let open = discard.executor.open().await?;
            let plan =
                open.as_ref().map_or_else(|| planned_after_role_change(rejoining), |open| open.run().plan.clone());
            Box::pin(discard.resume(discard.executor.prepare(open, plan)?, EntryPoint::Role(rejoining), report)).await
        }
        StartingPoint::Standby(phase) => Box::pin(discard.finish(phase.name(), report)).await,
    }
}

struct Discard<'a> {
    options: &'a DiscardConfig,
    shared: &'a Rejoin<'a>,
    executor: Executor<'a>,
    state: &'a State,
}

impl Discard<'_> {
    async fn begin(&self, divergence: Divergence, report: &mut DiscardReport) -> Result<CommandOutcome> {
        let options = &self.options.shared;
        let pair = &self.shared.pair;
        let (plan, growth) = Box::pin(self.plan(divergence)).await?;
        report.plan = Some(plan.clone());
        let open = Journal::open(&pair.standby, &pair.keys, options.journal_folder.as_deref()).await?;
        let open = open.filter(|journal| journal.run().command == Command::Discard);
        let backup = self.shared.backup(open.as_ref().map(Journal::run));
        if let Some(journal) = &open {
            show(&format!("{}\n", run_report::history_text(journal.run(), palette())));
        }
        let stop_command = self.options.stop_command.as_deref().map(redacted_command);
        let mut prepared =
            self.executor.prepare(open, plan.steps(backup.location().name(), stop_command.as_deref()))?;
        // The cluster is still promoted, so repeat the role change even if an earlier attempt recorded it.
        prepared.run.repeat(Step::TakeRole);
        show(&plan.text(options.limit.unwrap_or(KEYS_SHOWN), palette()));
        show(&self.dns_reminder().map(|text| wrap(&text, "", "")).unwrap_or_default());
        show(&format!("\n{}", run_report::plan_text(&prepared.run)));
        self.shared.show_ending_pods(&self.state.rejoin_state).await?;
        growth.show_and_check(pair, &backup).await?;
        if options.confirm.dry_run {
            self.report_dry_run(prepared, report);
            return Ok(CommandOutcome::Success);
        }
        backup.check_terminal()?;
        backup.check_later_values()?;
        let prompt = "Type discard to drop that cluster's data, or press Enter to cancel: ".to_owned();
        let question = Question { prompt, expected: "discard".to_owned() };
        let question = question.changing(&self.shared.config.standby.label(), &plan.differences.loss_text());
        options.confirm.ask_question(&question)?.or_refuse()?;
        writers::ask_to_stop(self.shared, self.options).await?.or_refuse()?;
        runs::abandon(self.shared, &plan.abandoned_runs).await?;
        let stop = Shutdown::on_signals().context("cannot listen for signals")?;
        let steps = DiscardSteps::new(self.shared, self.options, self.state, &stop, EntryPoint::Caller, backup);
        self.carry_out(prepared, steps.starting_with(&plan), report).await
    }

    /// Compares the clusters and checks the kept one. Writes nothing.
    async fn plan(&self, divergence: Divergence) -> Result<(DiscardPlan, Growth)> {
        let State { rejoin_state, history, kept, .. } = self.state;
        let mut builder = PlanBuilder::new(self.shared, rejoin_state, divergence).await?;
        let mut growth = Growth::default();
        let compared = self.shared.compare(rejoin_state, divergence, async |page| {
            for key in &page {
                builder.add(key);
                growth.add(key.growth());
            }
            Ok(())
        });
        compared.await?;
        let mut plan = builder.plan;
        check_kept(history, &plan.differences, self.options.shared.accept_other_history).or_else(refuse)?;
        if let Some(reason) = self.shared.preflight().await? {
            return refuse(DiscardRefusal::Preflight(reason));
        }
        plan.original_primary_is_demoted = matches!(kept.role, Role::Demoted { .. });
        plan.abandoned_runs = runs::unfinished(&self.shared.pair).await?;
        plan.other_links = runs::other_links(&self.shared.pair, divergence.revision).await?.unsaved;
        growth.written += waiting::growth(&self.shared.pair, builder.to_wait).await?;
        Ok((plan, growth))
    }

    /// Handles a cluster that is already the standby. Only the end of an interrupted run may be left to record.
    async fn finish(&self, phase: &str, report: &mut DiscardReport) -> Result<CommandOutcome> {
        let [_, kept] = &self.state.rejoin_state.clusters;
        let reason = format!("{} is already the standby of cluster {kept} ({phase})", self.state.discarded.name());
        let mut run = self.state.runs.iter().rfind(|run| run.command == Command::Discard).cloned();
        // Close only an unfinished discard. Ignore the unfinished run of another command.
        if run.as_ref().is_some_and(|run| run.state == etcd_sync_model::journal::State::Open)
            && !self.options.shared.confirm.dry_run
            && let Some(journal) =
                Journal::open(&self.shared.pair.standby, &self.shared.pair.keys, self.executor.journal_folder).await?
            && journal.run().command == Command::Discard
        {
            let plan = journal.run().plan.clone();
            let stop = Shutdown::on_signals().context("cannot listen for signals")?;
            let backup = self.shared.backup(None);
            let mut steps =
                DiscardSteps::new(self.shared, self.options, self.state, &stop, EntryPoint::End(&reason), backup);
            let attempted = self.executor.execute(self.executor.prepare(Some(journal), plan)?, &mut steps).await?;
            run = Some(attempted.error.map_or(Ok(attempted.run), Err)?);
        }
        let outcome = CommandOutcome::success_if(!run.as_ref().is_some_and(run_report::has_warnings));
        report.run = run;
        report.skipped = Some(reason);
        Ok(outcome)
    }

    async fn resume(
        &self,
        prepared: PreparedRun,
        from: EntryPoint<'_>,
        report: &mut DiscardReport,
    ) -> Result<CommandOutcome> {
        if self.options.shared.confirm.dry_run {
            show(&run_report::plan_text(&prepared.run));
            self.report_dry_run(prepared, report);
            return Ok(CommandOutcome::Success);
        }
        let stop = Shutdown::on_signals().context("cannot listen for signals")?;
        let steps = DiscardSteps::new(self.shared, self.options, self.state, &stop, from, self.shared.backup(None));
        self.carry_out(prepared, steps, report).await
    }

    async fn carry_out(
        &self,
        prepared: PreparedRun,
        mut steps: DiscardSteps<'_>,
        report: &mut DiscardReport,
    ) -> Result<CommandOutcome> {
        let Rejoin { config, pair, .. } = self.shared;
        let with_volumes = volumes::pods_with_volumes(config, pair).await;
        let (run, error) = match Box::pin(self.executor.execute(prepared, &mut steps)).await {
            Ok(AttemptResult { run, error }) => (Some(run), error),
            Err(error) if is_refusal(&error) => return Err(error),
            Err(error) => (None, Some(error)),
        };
        if error.is_none() {
            hand_over(config, pair, steps.rejoin_outcome_mut()).await;
            report.manual_tasks.extend(volumes::new_standby_tasks(config, pair, with_volumes).await);
            report.manual_tasks.extend(volumes::cordons(config, &pair.primary).await.uncordon_task("the primary"));
        }
        // Report even after an error, because the role may have changed and values may be saved.
        let done = steps.rejoin_outcome();
        report.attempt = Some(Attempt {
            cluster: self.state.discarded.name(),
            done: done.clone(),
            error: error.as_ref().map(|error| format!("{error:#}")),
            journal_copy: run.as_ref().map(|run| self.executor.journal_copy(run)).unwrap_or_default(),
        });
        report.run = run;
        report.manual_tasks.extend(self.manual_tasks());
        error.map_or(Ok(CommandOutcome::success_if(done.is_good())), Err)
    }

    fn report_dry_run(&self, prepared: PreparedRun, report: &mut DiscardReport) {
        report.run = Some(prepared.run);
        report.manual_tasks = self.manual_tasks();
    }

    fn dns_reminder(&self) -> Option<String> {
        dns_reminder(self.state.promotion_run()?)
    }

    fn manual_tasks(&self) -> Vec<ManualTask> {
        self.dns_reminder().map(ManualTask::later).into_iter().collect()
    }
}
