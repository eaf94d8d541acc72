//! The reports of `undo`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use etcd_sync_core::link::pods::PodList;
use etcd_sync_core::link::role::Promotion;
use etcd_sync_model::journal::{Action, Details, Run, Step, StepOutcome};
use serde::Serialize;
use serde_json::Value;

use super::plan::reclaim::ReclaimPlan;
use super::plan::{ChangedKey, PlanJson, plan_json, undone_run};
use crate::output::site::Site;
use crate::output::task::ManualTask;
use crate::output::{CommandReport, palette, to_json};

#[derive(Default)]
pub(super) struct UndoReport {
    /// The promotion, and the writes since then.
    pub plan: Option<(Promotion, Vec<ChangedKey>)>,
    /// The keys of the objects without a copy that the garbage collector will delete.
    pub dependents: Vec<String>,
    /// The unfinished run of another command.
    pub abandoned_run: Option<String>,
    /// The pods that the guards end.
    pub ending: PodList,
    /// The run before this attempt.
    pub run: Option<Run>,
    pub undone: Option<Undone>,
}

pub(super) struct Undone {
    /// The run, which is unfinished if the change of DNS has failed.
    pub run: Run,
    /// The cluster that is the standby again.
    pub standby: Site,
    pub tasks: Vec<ManualTask>,
}

impl UndoReport {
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
        steps.extend((!self.ending.is_empty()).then_some(StepJson::EndPods { pods: &self.ending }));
        steps
    }
}

impl CommandReport for UndoReport {
    fn text(&self) -> String {
        let Some(undone) = &self.undone else { return String::new() };
        format!(
            "\n{} is the standby again. Its synchronizer resumes automatically;\ncheck it with `etcd-sync \
             status`.\n{}",
            undone.standby.or("This cluster"),
            ManualTask::text(&undone.tasks, palette())
        )
    }

    fn json(&self) -> Value {
        let undone = self.undone.as_ref();
        to_json(UndoJson {
            plan: self.plan.as_ref().map(|(promotion, written)| plan_json(&promotion.run, written, &self.dependents)),
            steps: self.steps(),
            undone: undone.and_then(|undone| undone_run(&undone.run.plan)),
            saved: match undone.and_then(|undone| undone.run.outcome(Step::Save)) {
                Some(StepOutcome { details: Details::Saved { values, .. }, .. }) => *values,
                _ => 0,
            },
            left_to_you: undone.map_or(&[][..], |undone| &undone.tasks),
        })
    }
}

pub(super) struct ReclaimReport {
    pub plan: ReclaimPlan,
    pub is_done: bool,
}

impl CommandReport for ReclaimReport {
    fn text(&self) -> String {
        if self.is_done { self.plan.result_text(palette()) } else { String::new() }
    }

    fn json(&self) -> Value {
        to_json(self.plan.json(self.is_done))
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
