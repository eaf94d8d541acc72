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
use common_text::{count, moment};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_model::journal::{Action, Command, PlannedStep, Run, SkipReason, Step};

use self::context::{Promoted, Undo};
use self::flags::UndoConfig;
use self::report::{UndoReport, Undone};
use self::steps::UndoSteps;
use super::change::{self, Change};
use crate::output::site::Site;
use crate::output::text::paragraph;
use crate::output::{CommandOutcome, Ending, Question, dependents, show};
use crate::switch::plan::run_report;
use crate::switch::{AttemptResult, PreparedRun, space};

/// The maximum number of keys that are listed.
const SHOWN: usize = 20;

/// Lists the writes since the promotion, saves them after a confirmation, and restores the role. Exits with 3, because
/// manual tasks remain.
pub async fn run(config: Config, options: UndoConfig) -> Result<Ending> {
    if let Some(reclaim) = &options.reclaim {
        return Box::pin(reclaim::run(config, reclaim, &options)).await;
    }
    let ending = match Undo::new(&config, &options) {
        Ok(undo) => change::run(&undo, options.confirm).await,
        Err(error) => error.into(),
    };
    Ok(ending.or_report(UndoReport::default()))
}

struct Facts {
    prepared: PreparedRun,
    /// `None` if an earlier attempt has changed the role.
    promoted: Option<Promoted>,
    /// The journal's entry of the promotion.
    promoting_run: Option<Run>,
    /// The rules with which the cluster becomes the standby again.
    rules: PodRules,
}

impl Change for Undo<'_> {
    type Facts = Facts;
    type Plan = UndoReport;

    async fn read(&self) -> Result<Facts> {
        let record = self.read_record().await?;
        let open = self.executor().own_open_run().await?;
        let unfinished = open.as_ref().map(|journal| journal.run()).filter(|_| record.role() == Role::Standby);
        let (mut plan, promoted) = match unfinished {
            Some(run) => (run.plan.clone(), None),
            None => {
                let promoted = Box::pin(self.read_promoted(record.clone())).await?;
                (self.plan_role_change(&promoted), Some(promoted))
            }
        };
        let promoting_run = self.read_run(plan::undone_run(&plan).unwrap_or_default()).await?;
        let without_kubernetes = promoting_run.as_ref().is_some_and(|run| run.without_kubernetes);
        let dns = dns::plan(&self.options.dns, promoting_run.as_ref());
        match plan.iter_mut().find(|planned| planned.step == Step::RestoreDns) {
            Some(planned) if matches!(dns, Action::RestoreDns { .. }) => planned.action = dns,
            // A call without the DNS flags keeps the change of the first one, and leaves it to the operator.
            Some(_) => {}
            None => {
                let guards = if without_kubernetes { SkipReason::NoApiServer.into() } else { Action::RestoreGuards };
                plan.push(PlannedStep { step: Step::RestoreDns, action: dns });
                plan.push(PlannedStep { step: Step::RestoreHolds, action: guards });
            }
        }

        let mut prepared = self.executor().prepare(open, plan)?;
        show(&prepared.history_text());
        prepared.run.without_kubernetes = without_kubernetes;
        // After the role change, the checkpoint says whether the pods must still end. The synchronizer may have done that.
        let checkpoint = record.checkpoint.get()?.context("the standby has no checkpoint")?;
        let mut rules = checkpoint.pods.clone();
        if promoted.is_some() {
            rules = PodRules::of_new_standby(&self.config.scope, Some(&checkpoint));
            prepared.run.repeat(Step::TakeRole);
        }
        Ok(Facts { prepared, promoted, promoting_run, rules })
    }

    fn decide(&self, Facts { prepared, promoted, .. }: &Facts) -> Result<UndoReport> {
        let run = &prepared.run;
        let open_run = promoted.as_ref().and_then(|promoted| promoted.record.open_run.as_ref());
        Ok(UndoReport {
            plan: promoted.as_ref().map(|promoted| (promoted.promotion.clone(), promoted.written.clone())),
            dependents: promoted.as_ref().map(|promoted| promoted.dependents.clone()).unwrap_or_default(),
            abandoned_run: open_run.map(|open| printable(&open.value)).filter(|id| *id != run.id),
            ending: promoted.as_ref().map(|promoted| promoted.ending.clone()).unwrap_or_default(),
            run: Some(run.clone()),
            undone: None,
        })
    }

    fn plan_text(&self, report: &UndoReport) -> String {
        let cluster = self.config.standby.label();
        let mut text = match &report.plan {
            Some((Promotion { run, at_ms, .. }, written)) => {
                let when = moment(*at_ms);
                let title = format!("UNDO the promotion of {when} (run {run}): {cluster} becomes the standby again.");
                paragraph(&title) + &plan::text(written, SHOWN) + &dependents::text(&report.dependents, SHOWN)
            }
            None => "An earlier run made this cluster the standby. Continuing with the remaining steps.\n".to_owned(),
        };
        text.extend(report.abandoned_run.iter().map(|run| format!("The unfinished run {run} is abandoned first.\n")));
        text.extend(report.run.iter().map(run_report::plan_text));
        if !report.ending.is_empty() {
            let pods = &report.ending;
            text += &paragraph(&format!("The guards end {pods} on {cluster}, before any object begins to wait."));
        }
        text
    }

    async fn question(&self, facts: &mut Facts, _: &mut UndoReport) -> Result<Option<Question>> {
        let Some(promoted) = &facts.promoted else { return Ok(None) };
        show(&space::text(promoted.space.as_ref()));
        space::check(promoted.space.as_ref(), &Site::standby(self.config))?;
        let loss = match plan::replaced_values(&promoted.written) {
            0 => "No value that users wrote there is replaced.".to_owned(),
            values => format!("It loses {} written since the promotion, saved first.", count(values, "value")),
        };
        Ok(Some(Question::for_word(Command::Undo.name()).changing(&self.config.standby.label(), &loss)))
    }

    async fn execute(&self, facts: Facts, report: &mut UndoReport) -> Result<CommandOutcome> {
        let Facts { prepared, promoted, promoting_run, rules } = facts;
        let mut steps = UndoSteps::new(self, &prepared.run, promoted.as_ref(), promoting_run.as_ref(), &rules);
        let AttemptResult { run, error } = Box::pin(self.executor().execute(prepared, &mut steps)).await?;
        if let Some(error) = error {
            return Err(error);
        }
        report.undone =
            Some(Undone { standby: Site::standby(self.config), tasks: steps.manual_tasks(&run).await, run });
        Ok(CommandOutcome::ActionRequired)
    }

    fn is_confirmed(facts: &Facts) -> bool {
        facts.promoted.is_none()
    }
}

impl Undo<'_> {
    /// The steps up to the role change.
    fn plan_role_change(
        &self,
        Promoted { written, dependents, old_role, promotion, .. }: &Promoted,
    ) -> Vec<PlannedStep> {
        let save = match plan::replaced_values(written) + dependents.len() as u64 {
            0 => SkipReason::NothingToSave.into(),
            values => Action::Save { values, file: format!("the etcd of {}", self.config.standby.label()) },
        };
        let clear = match old_role {
            Role::Demoted { .. } => Action::ClearDemotion { endpoints: Some(self.config.primary.label()) },
            _ => SkipReason::NotDemoted.into(),
        };
        let actions = [save, clear, Action::UndoPromotion { run: promotion.run.clone() }];
        Command::Undo.steps().iter().zip(actions).map(|(&step, action)| PlannedStep { step, action }).collect()
    }
}
