//! The reports of `undo`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use common_text::moment;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::pods::PodList;
use etcd_sync_core::link::role::Promotion;
use etcd_sync_model::journal::{Action, Details, Run, Step, StepOutcome};
use serde::Serialize;
use serde_json::Value;

use super::context::Effects;
use super::plan::{self, ChangeKind, undone_run};
use crate::output::site::Site;
use crate::output::task::ManualTask;
use crate::output::text::paragraph;
use crate::output::{CommandReport, dependents, palette, to_json};
use crate::switch::plan::run_report;
use crate::switch::space;

/// The maximum number of keys that are listed.
const SHOWN: usize = 20;

#[derive(Default)]
pub(super) struct UndoReport {
    /// `None` if an earlier attempt has changed the role.
    pub promotion: Option<Promotion>,
    pub effects: Effects,
    /// The unfinished run of another command.
    pub abandoned_run: Option<String>,
    /// The run. It is unfinished after an attempt if the change of DNS has failed.
    pub run: Option<Run>,
    /// The cluster that is the standby again. `None` until then.
    pub standby: Option<Site>,
    pub tasks: Vec<ManualTask>,
}

impl UndoReport {
    pub fn plan_text(&self, cluster: &str) -> String {
        let Effects { written, dependents, ending, space, .. } = &self.effects;
        let mut text = match &self.promotion {
            Some(Promotion { run, at_ms, .. }) => {
                let when = moment(*at_ms);
                let title = format!("UNDO the promotion of {when} (run {run}): {cluster} becomes the standby again.");
                paragraph(&title) + &plan::text(written, SHOWN) + &dependents::text(dependents, SHOWN)
            }
            None => "An earlier run made this cluster the standby. Continuing with the remaining steps.\n".to_owned(),
        };
        text.extend(self.abandoned_run.iter().map(|run| format!("The unfinished run {run} is abandoned first.\n")));
        text.extend(self.run.iter().map(run_report::plan_text));
        if !ending.is_empty() {
            text += &paragraph(&format!("The guards end {ending} on {cluster}, before any object begins to wait."));
        }
        text + &space::text(space.as_ref())
    }

    /// Everything that the command changes, in order.
    fn steps(&self) -> Vec<StepJson<'_>> {
        let mut steps = Vec::from_iter(self.abandoned_run.as_deref().map(|run| StepJson::AbandonRun { run }));
        steps.extend(self.run.iter().flat_map(|run| &run.plan).filter_map(|planned| match &planned.action {
            Action::Save { .. } => Some(StepJson::Save),
            Action::ClearDemotion { .. } => Some(StepJson::ClearDemotion),
            Action::UndoPromotion { .. } => Some(StepJson::TakeRole),
            Action::RestoreDns { domain, addresses } => Some(StepJson::RestoreDns { domain, addresses }),
            Action::RestoreGuards => Some(StepJson::RestoreHolds),
            _ => None,
        }));
        steps.extend(Some(&self.effects.ending).filter(|pods| !pods.is_empty()).map(|pods| StepJson::EndPods { pods }));
        steps
    }
}

impl CommandReport for UndoReport {
    fn text(&self) -> String {
        let Some(standby) = &self.standby else { return String::new() };
        format!(
            "\n{} is the standby again. Its synchronizer resumes automatically;\ncheck it with `etcd-sync \
             status`.\n{}",
            standby.or("This cluster"),
            ManualTask::text(&self.tasks, palette())
        )
    }

    fn json(&self) -> Value {
        let undone = self.run.as_ref().filter(|_| self.standby.is_some());
        let Effects { written, dependents, .. } = &self.effects;
        let written = written.iter().map(|one| ChangedKeyJson {
            key: printable(&one.kv.key),
            change: one.kind,
            by: &one.field_manager,
        });
        to_json(UndoJson {
            plan: self.promotion.as_ref().map(|Promotion { run, .. }| PlanJson {
                run,
                written: written.collect(),
                dependents,
            }),
            steps: self.steps(),
            undone: undone.and_then(|run| undone_run(&run.plan)),
            saved: match undone.and_then(|run| run.outcome(Step::Save)) {
                Some(StepOutcome { details: Details::Saved { values, .. }, .. }) => *values,
                _ => 0,
            },
            left_to_you: &self.tasks,
        })
    }
}

/// The JSON document of `undo`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct UndoJson<'a> {
    plan: Option<PlanJson<'a>>,
    steps: Vec<StepJson<'a>>,
    undone: Option<&'a str>,
    saved: u64,
    left_to_you: &'a [ManualTask],
}

#[derive(Serialize)]
struct PlanJson<'a> {
    run: &'a str,
    written: Vec<ChangedKeyJson<'a>>,
    dependents: &'a [String],
}

#[derive(Serialize)]
struct ChangedKeyJson<'a> {
    key: String,
    change: ChangeKind,
    by: &'a Option<String>,
}

/// One change that `undo` makes.
#[derive(Serialize)]
#[serde(tag = "step", rename_all = "kebab-case")]
enum StepJson<'a> {
    AbandonRun { run: &'a str },
    Save,
    ClearDemotion,
    TakeRole,
    RestoreDns { domain: &'a str, addresses: &'a BTreeSet<IpAddr> },
    RestoreHolds,
    EndPods { pods: &'a PodList },
}
