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
use etcd_sync_config::Config;
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::journal::redact::redacted_command;
use etcd_sync_model::journal::{Command, Step};
use etcd_sync_pair::pair::Pair;

use self::flags::DiscardConfig;
use self::plan::{DiscardPlan, DiscardRefusal, check_kept, dns_reminder, planned_after_role_change, select};
use self::report::DiscardReport;
use self::state::{Observed, State};
use self::steps::DiscardSteps;
use self::tally::PlanBuilder;
use super::change::{self, Change};
use super::rejoin::attempt::Work;
use super::rejoin::context::Rejoin;
use super::rejoin::flags::KEYS_SHOWN;
use super::rejoin::space::Growth;
use super::rejoin::steps::EntryPoint;
use crate::commands::rejoin::plan::{Divergence, StartingPoint};
use crate::output::site::Site;
use crate::output::task::ManualTask;
use crate::output::text::paragraph;
use crate::output::{CommandOutcome, Ending, OnRefusal, Question, palette, refuse, show};
use crate::switch::journal::Journal;
use crate::switch::plan::run_report;

/// Confirms the plan, saves the differences, changes the role, copies and compares. Exits with code 1 after a refusal,
/// or if the result is incomplete.
pub async fn run(config: Config, options: DiscardConfig) -> Result<Ending> {
    // Large futures are boxed, because an unoptimized build copies them on the stack of every caller.
    let ending = Box::pin(discard(config, &options)).await.on_refusal(NOT_CHANGED);
    Ok(ending.unwrap_or_else(Ending::from).or_report(DiscardReport::default()))
}

const NOT_CHANGED: &str = "this call changed no data";

/// Finds the cluster to discard, which decides the direction of the command.
async fn discard(config: Config, options: &DiscardConfig) -> Result<Ending> {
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
    Ok(change::run(&Discard { options, shared: &shared, state: &state }, options.shared.confirm).await)
}

struct Discard<'a> {
    options: &'a DiscardConfig,
    shared: &'a Rejoin<'a>,
    state: &'a State,
}

impl Change for Discard<'_> {
    type Facts = Work<DiscardPlan>;
    type Plan = DiscardReport;

    async fn read(&self) -> Result<Work<DiscardPlan>> {
        let State { rejoin_state, discarded, runs, .. } = self.state;
        let work = match &rejoin_state.start {
            StartingPoint::Diverged(divergence) => Box::pin(self.begin(*divergence)).await,
            StartingPoint::RoleChanged(rejoining) => self.resume(rejoining).await,
            StartingPoint::Standby(phase) => {
                let [_, kept] = &rejoin_state.clusters;
                let reason =
                    format!("{} is already the standby of cluster {kept} ({})", discarded.name(), phase.name());
                self.shared
                    .nothing_to_do(reason, runs.iter().rfind(|run| run.command == Command::Discard).cloned())
                    .await
            }
        };
        work.on_refusal(NOT_CHANGED)
    }

    fn decide(&self, work: &Work<DiscardPlan>) -> Result<DiscardReport> {
        let mut progress = work.progress(self.options.shared.confirm.dry_run);
        if self.options.shared.confirm.dry_run && progress.skipped.is_none() {
            progress.manual_tasks.extend(self.dns_reminder().map(ManualTask::later));
        }
        Ok(DiscardReport { cluster: self.state.discarded.name(), plan: work.plan().cloned(), progress })
    }

    fn plan_text(&self, report: &DiscardReport) -> String {
        let options = &self.options.shared;
        match (&report.plan, &report.progress.prepared_run) {
            (Some(plan), Some(run)) => {
                let differences = plan.text(options.limit.unwrap_or(KEYS_SHOWN), palette());
                let dns = self.dns_reminder().map(|text| paragraph(&text)).unwrap_or_default();
                format!("{differences}{dns}\n{}", run_report::plan_text(run))
            }
            (None, Some(run)) if options.confirm.dry_run => run_report::plan_text(run),
            _ => String::new(),
        }
    }

    async fn question(&self, work: &mut Work<DiscardPlan>, _: &mut DiscardReport) -> Result<Option<Question>> {
        let Work::Planned { plan, growth, backup, .. } = work else { return Ok(None) };
        self.shared.check_consequences(&self.state.rejoin_state, growth, backup).await?;
        let prompt = "Type discard to drop that cluster's data, or press Enter to cancel: ".to_owned();
        let question = Question { prompt, expected: "discard".to_owned() };
        Ok(Some(question.changing(&self.shared.config.standby.label(), &plan.differences.loss_text())))
    }

    async fn execute(&self, work: Work<DiscardPlan>, report: &mut DiscardReport) -> Result<CommandOutcome> {
        let Discard { options, shared, state } = *self;
        if let Some(plan) = work.plan() {
            writers::ask_to_stop(shared, options).await?.or_refuse()?;
            runs::abandon(shared, &plan.abandoned_runs).await?;
        }
        let stop = Shutdown::on_signals().context("cannot listen for signals")?;
        let steps = |from, backup| DiscardSteps::new(shared, options, state, &stop, from, backup);
        let progress = &mut report.progress;
        let (prepared, steps) = match work {
            Work::Planned { prepared, ref plan, backup, .. } => {
                (prepared, steps(EntryPoint::Caller, backup).starting_with(plan))
            }
            Work::Copy { prepared, ref rejoining } => {
                (prepared, steps(EntryPoint::Role(rejoining), shared.backup(None)))
            }
            Work::Nothing { ref reason, unfinished, .. } => {
                return shared
                    .record_end(unfinished, steps(EntryPoint::End(reason), shared.backup(None)), progress)
                    .await;
            }
        };
        let outcome = shared.carry_out(prepared, steps, Side::Primary, progress).await;
        if progress.attempt.is_some() {
            progress.manual_tasks.extend(self.dns_reminder().map(ManualTask::later));
        }
        outcome
    }

    fn is_confirmed(work: &Work<DiscardPlan>) -> bool {
        work.is_confirmed()
    }

    fn outcome_of_plan(&self, report: &DiscardReport) -> Result<CommandOutcome> {
        Ok(CommandOutcome::success_if(!report.progress.has_earlier_warnings()))
    }

    fn refusal_effect(report: &DiscardReport) -> Option<&'static str> {
        report.progress.attempt.is_none().then_some(NOT_CHANGED)
    }
}

impl Discard<'_> {
    async fn begin(&self, divergence: Divergence) -> Result<Work<DiscardPlan>> {
        let (plan, growth) = Box::pin(self.plan(divergence)).await?;
        let executor = self.shared.executor();
        let open = executor.own_open_run().await?;
        let backup = self.shared.backup(open.as_ref().map(Journal::run));
        let stop_command = self.options.stop_command.as_deref().map(redacted_command);
        let mut prepared = executor.prepare(open, plan.steps(backup.location().name(), stop_command.as_deref()))?;
        show(&prepared.history_text());
        // The cluster is still promoted, so repeat the role change even if an earlier attempt recorded it.
        prepared.run.repeat(Step::TakeRole);
        Ok(Work::Planned { prepared, plan, growth, backup })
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

    async fn resume(&self, rejoining: &Rejoining) -> Result<Work<DiscardPlan>> {
        show("An earlier run made this cluster the standby. Continuing with the copy.\n");
        let executor = self.shared.executor();
        let open = executor.open().await?;
        let plan = open.as_ref().map_or_else(|| planned_after_role_change(rejoining), |open| open.run().plan.clone());
        Ok(Work::Copy { prepared: executor.prepare(open, plan)?, rejoining: rejoining.clone() })
    }

    fn dns_reminder(&self) -> Option<String> {
        let config = self.shared.config;
        dns_reminder(self.state.promotion_run()?, &Site::standby(config), &Site::primary(config))
    }
}
