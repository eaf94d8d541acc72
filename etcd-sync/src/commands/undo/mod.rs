//! `etcd-sync undo`: reverses a promotion, so that the promoted cluster is the old primary's standby again.

mod context;
mod dns;
pub mod flags;
mod history;
mod old_primary;
pub mod plan;
mod reclaim;
mod report;
mod steps;

use anyhow::{Context, Result};
use common_text::count;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::fence::other_role;
use etcd_sync_core::link::role::Role;
use etcd_sync_model::journal::{Action, Command, PlannedStep, Run, SkipReason, Step};

use self::context::{Undo, UndoFacts};
use self::flags::UndoConfig;
use self::plan::UndoRefusal;
use self::report::UndoReport;
use self::steps::UndoSteps;
use super::change::{Operation, perform};
use crate::output::site::Site;
use crate::output::{Answers, CommandOutcome, Decision, Ending, Next, Question, refuse};
use crate::switch::{AttemptResult, PreparedRun, space};

/// Lists the writes since the promotion, saves them after a confirmation, and restores the role. Exits with 3, because
/// manual tasks remain.
pub async fn run(config: Config, options: UndoConfig) -> Result<Ending> {
    if let Some(reclaim) = &options.reclaim {
        return Box::pin(reclaim::run(config, reclaim, &options)).await;
    }
    let ending = match Undo::new(&config, &options) {
        Ok(undo) => perform(&undo, options.confirm).await,
        Err(error) => error.into(),
    };
    Ok(ending.or_report(UndoReport::default()))
}

impl Operation for Undo<'_> {
    /// The facts, and the unfinished run or a new one without a plan.
    type Facts = (UndoFacts, PreparedRun);
    type Plan = UndoReport;

    async fn read(&self) -> Result<Self::Facts> {
        let record = self.read_record().await?;
        let open = self.executor().own_open_run().await?;
        let unfinished = open.as_ref().map(|journal| journal.run().plan.clone()).unwrap_or_default();
        let facts = Box::pin(self.read_facts(record, &unfinished)).await?;
        Ok((facts, self.executor().prepare(open, unfinished)?))
    }

    fn decide(&self, (facts, prepared): &Self::Facts, _: &Answers) -> Result<Decision<UndoReport>> {
        let UndoFacts { record, promoted, effects, .. } = facts;
        let run = self.plan_run(facts, prepared.run.clone()).or_else(refuse)?;
        let open_run = record.open_run.as_ref().filter(|_| promoted.is_some());
        let report = UndoReport {
            promotion: promoted.as_ref().map(|promoted| promoted.promotion.clone()),
            effects: effects.clone(),
            abandoned_run: open_run.map(|open| printable(&open.value)).filter(|id| *id != run.id),
            run: Some(run),
            ..UndoReport::default()
        };
        let cluster = self.config.standby.label();
        let text = prepared.history_text() + &report.plan_text(&cluster);
        Ok(Decision::new(report, text, |_, _| {
            if promoted.is_none() {
                return Ok(Next::Resume);
            }
            space::check(effects.space.as_ref(), &Site::standby(self.config))?;
            let loss = match plan::replaced_values(&effects.written) {
                0 => "No value that users wrote there is replaced.".to_owned(),
                values => format!("It loses {} written since the promotion, saved first.", count(values, "value")),
            };
            Ok(Next::Confirm(Question::for_word(Command::Undo.name()).changing(&cluster, &loss)))
        }))
    }

    async fn execute(&self, (facts, mut prepared): Self::Facts, report: &mut UndoReport) -> Result<CommandOutcome> {
        prepared.run = report.run.clone().context("the plan has no run")?;
        let mut steps = UndoSteps::new(self, &prepared.run, &facts);
        let AttemptResult { run, error } = Box::pin(self.executor().execute(prepared, &mut steps)).await?;
        if let Some(error) = error {
            return Err(error);
        }
        report.tasks = steps.manual_tasks(&run).await;
        report.standby = Some(Site::standby(self.config));
        report.run = Some(run);
        Ok(CommandOutcome::ActionRequired)
    }
}

impl Undo<'_> {
    /// Plans this attempt of `run`. After the role change, the run keeps its plan.
    fn plan_run(&self, facts: &UndoFacts, mut run: Run) -> Result<Run, UndoRefusal> {
        let UndoFacts { record, promoted, effects, promoting_run, .. } = facts;
        run.without_kubernetes = promoting_run.as_ref().is_some_and(|run| run.without_kubernetes);
        let dns = dns::plan(&self.options.dns, promoting_run.as_ref());
        let Some(promoted) = promoted else {
            let is_resumed = record.role() == Role::Standby;
            let Some(planned) = run.plan.iter_mut().find(|planned| is_resumed && planned.step == Step::RestoreDns)
            else {
                return Err(UndoRefusal::NotPromoted(
                    other_role(record.role_value()).unwrap_or_else(|| "standby".into()),
                ));
            };
            // A call without the DNS flags keeps the change of the first one, and leaves it to the operator.
            if matches!(dns, Action::RestoreDns { .. }) {
                planned.action = dns;
            }
            return Ok(run);
        };
        let clear = match promoted.check()? {
            Role::Demoted { .. } => Action::ClearDemotion { endpoints: Some(self.config.primary.label()) },
            _ => SkipReason::NotDemoted.into(),
        };
        if let Some(readers) = &effects.readers {
            return Err(UndoRefusal::Readers(readers.clone()));
        }
        let save = match plan::replaced_values(&effects.written) + effects.dependents.len() as u64 {
            0 => SkipReason::NothingToSave.into(),
            values => Action::Save { values, file: format!("the etcd of {}", self.config.standby.label()) },
        };
        let guards = if run.without_kubernetes { SkipReason::NoApiServer.into() } else { Action::RestoreGuards };
        let actions = [save, clear, Action::UndoPromotion { run: promoted.promotion.run.clone() }, dns, guards];
        run.plan =
            Command::Undo.steps().iter().zip(actions).map(|(&step, action)| PlannedStep { step, action }).collect();
        run.repeat(Step::TakeRole);
        Ok(run)
    }
}
