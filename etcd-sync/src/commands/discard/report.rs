//! The report of `discard`.

use common_text::wrap;
use etcd_sync_model::journal::Run;
use serde::Serialize;
use serde_json::Value;

use super::plan::{DiscardPlan, PlanJson, status_text};
use crate::commands::rejoin::plan::{OutcomeJson, RejoinResult};
use crate::output::task::ManualTask;
use crate::output::{CommandReport, SetOnFailure, palette, to_json};
use crate::switch::JournalCopy;
use crate::switch::plan::run_report;

#[derive(Default)]
pub(super) struct DiscardReport {
    pub plan: Option<DiscardPlan>,
    pub run: Option<Run>,
    /// The reason why there is nothing to do.
    pub skipped: Option<String>,
    pub attempt: Option<Attempt>,
    pub manual_tasks: Vec<ManualTask>,
}

/// The result of executing the steps.
pub(super) struct Attempt {
    /// The name of the discarded cluster.
    pub cluster: String,
    pub done: RejoinResult,
    pub error: Option<String>,
    pub journal_copy: JournalCopy,
}

impl CommandReport for DiscardReport {
    fn text(&self) -> String {
        if let Some(reason) = &self.skipped {
            let next = if self.run.as_ref().is_some_and(run_report::has_warnings) {
                "The last discard ended with a warning. Read it with `etcd-sync journal`."
            } else {
                "Check replication with `etcd-sync status`."
            };
            return wrap(&format!("Nothing to do: {reason}."), "", "") + &wrap(next, "Next: ", "      ");
        }
        let Some(Attempt { cluster, done, error, journal_copy }) = &self.attempt else { return String::new() };
        let status = status_text(done, cluster, self.run.as_ref(), error.is_some());
        let tasks = ManualTask::text(&self.manual_tasks, palette());
        format!("\n{}{}\n{status}{tasks}", done.text(palette()), journal_copy.text())
    }

    fn json(&self) -> Value {
        to_json(DiscardJson {
            plan: self.plan.as_ref().map(DiscardPlan::json),
            run: self.run.as_ref(),
            skipped: self.skipped.as_deref(),
            refused: SetOnFailure,
            error: self.attempt.as_ref().and_then(|attempt| attempt.error.as_deref()),
            result: self.attempt.as_ref().map(|attempt| attempt.done.json()),
            left_to_you: &self.manual_tasks,
        })
    }
}

/// The JSON document of `discard`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DiscardJson<'a> {
    plan: Option<PlanJson<'a>>,
    run: Option<&'a Run>,
    skipped: Option<&'a str>,
    refused: SetOnFailure,
    error: Option<&'a str>,
    result: Option<OutcomeJson<'a>>,
    left_to_you: &'a [ManualTask],
}
