//! `etcd-sync rejoin`: makes the old primary the standby of the cluster that replaced it.

pub(super) mod attempt;
pub(super) mod context;
mod converge;
pub(super) mod differences;
pub mod flags;
mod handover;
pub(super) mod late_writes;
mod order;
pub mod plan;
pub(super) mod report;
mod role;
pub(super) mod space;
pub(super) mod state;
pub(super) mod steps;
mod superseded;
mod switched;

use anyhow::{Context, Result};
use common_runtime::Shutdown;
use etcd_sync_config::Config;
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::side::Side;
use etcd_sync_model::direction::Purpose;
use etcd_sync_model::journal::{Command, Step};
use etcd_sync_pair::cluster::listing::leased_keys;
use etcd_sync_pair::direction::directed;

use self::attempt::{Progress, Work};
use self::context::Rejoin;
use self::flags::{KEYS_SHOWN, RejoinArgs};
use self::plan::{Divergence, RejoinPlan, RejoinRefusal, StartingPoint, remaining_steps};
use self::report::RejoinReport;
use self::state::RejoinState;
use self::steps::{EntryPoint, RejoinSteps};
use crate::commands::change::{self, Change};
use crate::output::site::Site;
use crate::output::text::labelled;
use crate::output::{CommandOutcome, Ending, OnRefusal, Question, palette, refuse, show, with_report};
use crate::switch::journal::Journal;
use crate::switch::plan::run_report;

/// Saves the old primary's differing values, makes it a standby, copies the new primary's data, and compares both.
/// Exits with code 1 after a refusal, or if the result is incomplete.
pub async fn run(config: Config, options: RejoinArgs) -> Result<Ending> {
    let config = Box::pin(directed(config, Purpose::Rejoin { switched_back: options.switched_back })).await?;
    let rejoin = Rejoin::new(Command::Rejoin, &config, &options)?;
    let rejoined = async {
        let records = Box::pin(rejoin.read_records()).await?;
        if !options.already_switched
            && !options.switched_back
            && let Some(reason) = Box::pin(rejoin.never_switched(&records)).await?
        {
            let progress = Progress { skipped: Some(reason), ..Progress::default() };
            return Ok(Ending::new(RejoinReport { progress, ..RejoinReport::default() }, Ok(CommandOutcome::Success)));
        }
        Box::pin(rejoin.complete_manual_switch(records.primary)).await.on_refusal("nothing was changed")?;
        anyhow::Ok(change::run(&rejoin, options.confirm).await)
    };
    Ok(Box::pin(rejoined).await.unwrap_or_else(Ending::from).or_report(RejoinReport::default()))
}

const NOT_CHANGED: &str = "the old primary was not changed";

pub struct Facts {
    state: RejoinState,
    work: Work<RejoinPlan>,
    /// The cluster is already a standby, and no synchronizer writes to it.
    is_idle: bool,
}

impl Change for Rejoin<'_> {
    type Facts = Facts;
    type Plan = RejoinReport;

    async fn read(&self) -> Result<Facts> {
        let state = Box::pin(self.load_state()).await?;
        let is_idle = matches!(state.start, StartingPoint::Standby(_)) && self.is_idle_standby().await?;
        let work = match &state.start {
            StartingPoint::Diverged(divergence) => Box::pin(self.begin(&state, *divergence)).await,
            StartingPoint::RoleChanged(rejoining) => self.resume(rejoining).await,
            StartingPoint::Standby(phase) => {
                let reason = format!(
                    "the old primary is already the standby of cluster {} ({})",
                    state.clusters[1],
                    phase.name()
                );
                let runs = Journal::all(&self.pair.standby, &self.pair.keys).await?;
                self.nothing_to_do(reason, runs.into_iter().rfind(|run| run.command == Command::Rejoin)).await
            }
        };
        Ok(Facts { work: work.on_refusal(NOT_CHANGED)?, state, is_idle })
    }

    fn decide(&self, Facts { work, is_idle, .. }: &Facts) -> Result<RejoinReport> {
        let progress = work.progress(self.options.confirm.dry_run);
        let idle_standby = is_idle.then(|| Site::standby(self.config));
        Ok(RejoinReport { writes: None, plan: work.plan().cloned(), idle_standby, progress })
    }

    fn plan_text(&self, report: &RejoinReport) -> String {
        let (Some(plan), Some(run)) = (&report.plan, &report.progress.prepared_run) else { return String::new() };
        plan.text(self.options.limit, palette()) + &run_report::plan_text(run)
    }

    async fn question(&self, Facts { state, work, .. }: &mut Facts, _: &mut RejoinReport) -> Result<Option<Question>> {
        let Work::Planned { plan, growth, backup, .. } = work else { return Ok(None) };
        self.warn_about_leases().await?;
        self.check_consequences(state, growth, backup).await?;
        Ok(Some(Question::for_keys(plan.to_save(), "rejoin").changing(plan.labels()[0], &plan.loss_text())))
    }

    async fn execute(&self, Facts { state, work, .. }: Facts, report: &mut RejoinReport) -> Result<CommandOutcome> {
        let stop = Shutdown::on_signals().context("cannot listen for signals")?;
        let steps = |from, backup| RejoinSteps::new(self, &state, &stop, from, backup);
        let progress = &mut report.progress;
        match work {
            Work::Planned { prepared, ref plan, backup, .. } => {
                self.carry_out(prepared, steps(EntryPoint::Plan(plan), backup), Side::Standby, progress).await
            }
            Work::Copy { prepared, ref rejoining } => {
                let steps = steps(EntryPoint::Role(rejoining), self.backup(None));
                self.carry_out(prepared, steps, Side::Standby, progress).await
            }
            Work::Nothing { ref reason, unfinished, .. } => {
                self.record_end(unfinished, steps(EntryPoint::End(reason), self.backup(None)), progress).await
            }
        }
    }

    fn is_confirmed(facts: &Facts) -> bool {
        facts.work.is_confirmed()
    }

    fn outcome_of_plan(&self, report: &RejoinReport) -> Result<CommandOutcome> {
        Ok(CommandOutcome::success_if(!report.progress.has_earlier_warnings()))
    }

    fn refusal_effect(report: &RejoinReport) -> Option<&'static str> {
        report.progress.attempt.as_ref().is_none_or(|attempt| !attempt.done.role_changed).then_some(NOT_CHANGED)
    }
}

impl Rejoin<'_> {
    async fn begin(&self, state: &RejoinState, divergence: Divergence) -> Result<Work<RejoinPlan>> {
        let order = self.read_order().await?;
        if self.options.loser.is_none() && order.is_reclaimed() {
            let writes = self.writes_of_both(state, divergence).await?;
            show(&writes.text(self.options.limit.unwrap_or(KEYS_SHOWN)));
            let refused = refuse(RejoinRefusal::LoserNotNamed { endpoints: writes.endpoints.clone() });
            let report = RejoinReport { writes: Some(writes), ..RejoinReport::default() };
            return refused.on_refusal(NOT_CHANGED).map_err(|error| with_report(error, report));
        }
        order.check(self.options.loser.is_some()).or_else(refuse)?;
        let open = self.executor().open().await?;
        let (plan, growth) = self.plan(state, divergence).await?;
        let backup = self.backup(open.as_ref().map(Journal::run));
        let mut prepared = self.executor().prepare(open, plan.steps(backup.location().name()))?;
        show(&prepared.history_text());
        // This cluster is not a standby, so repeat the role change even if an earlier attempt recorded it.
        prepared.run.repeat(Step::TakeRole);
        Ok(Work::Planned { prepared, plan, growth, backup })
    }

    /// Continues after an earlier run has changed the role.
    async fn resume(&self, rejoining: &Rejoining) -> Result<Work<RejoinPlan>> {
        show(&format!(
            "An earlier run made this cluster the standby of cluster {}.\nContinuing with the remaining steps.\n",
            rejoining.primary
        ));
        let open = self.executor().open().await?;
        let plan = open.as_ref().map_or_else(|| remaining_steps(rejoining), |open| open.run().plan.clone());
        let prepared = self.executor().prepare(open, plan)?;
        show(&prepared.history_text());
        Ok(Work::Copy { prepared, rejoining: rejoining.clone() })
    }

    /// This is no refusal, because a restarted etcd gives every lease its full time again.
    async fn warn_about_leases(&self) -> Result<()> {
        let scope = &self.config.scope;
        let leased = leased_keys(&self.pair.standby, scope, scope.plain_ranges()).await;
        let leased = LeasedKeys::of(&leased.context("the old primary cannot be read")?);
        if !leased.is_empty() {
            let warning = format!(
                "The old primary has keys with a lease: {leased}. If their application still uses this etcd, it will find \
                 the new primary's keys, and may act on them. A Patroni standby cluster would promote itself."
            );
            show(&labelled("NOTE: ", &warning));
        }
        Ok(())
    }
}
