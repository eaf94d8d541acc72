//! The reports of `undo`.

use etcd_sync_core::link::role::Promotion;
use serde::Serialize;
use serde_json::Value;

use super::plan::reclaim::ReclaimPlan;
use super::plan::{ChangedKey, PlanJson, plan_json};
use super::steps::UndoStep;
use crate::output::task::ManualTask;
use crate::output::{CommandReport, palette, to_json};

#[derive(Default)]
pub(super) struct UndoReport {
    /// The promotion, and the writes since then.
    pub plan: Option<(Promotion, Vec<ChangedKey>)>,
    /// Everything that the command changes, in order.
    pub steps: Vec<UndoStep>,
    pub undone: Option<Undone>,
}

pub(super) struct Undone {
    /// The run whose promotion is undone.
    pub run: String,
    /// The number of saved values.
    pub saved: usize,
    pub tasks: Vec<ManualTask>,
}

impl CommandReport for UndoReport {
    fn text(&self) -> String {
        let Some(undone) = &self.undone else { return String::new() };
        format!(
            "\nThis cluster is the standby again. Its synchronizer resumes automatically;\ncheck it with `etcd-sync \
             status`.\n{}",
            ManualTask::text(&undone.tasks, palette())
        )
    }

    fn json(&self) -> Value {
        let undone = self.undone.as_ref();
        to_json(UndoJson {
            plan: self.plan.as_ref().map(|(promotion, written)| plan_json(&promotion.run, written)),
            steps: &self.steps,
            undone: undone.map(|undone| &undone.run),
            saved: undone.map_or(0, |undone| undone.saved),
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
    steps: &'a [UndoStep],
    undone: Option<&'a String>,
    saved: usize,
    left_to_you: &'a [ManualTask],
}
