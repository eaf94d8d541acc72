//! The report of `discard`.

use common_text::wrap;
use etcd_sync_model::journal::Run;
use serde::Serialize;
use serde_json::Value;

use super::plan::{DiscardPlan, PlanJson, status_text};
use crate::commands::rejoin::attempt::{Attempt, Progress};
use crate::commands::rejoin::plan::OutcomeJson;
use crate::output::task::ManualTask;
use crate::output::{CommandReport, SetOnFailure, palette, to_json};

#[derive(Default)]
pub(super) struct DiscardReport {
    /// The name of the discarded cluster.
    pub cluster: String,
    pub plan: Option<DiscardPlan>,
    pub progress: Progress,
}

impl CommandReport for DiscardReport {
    fn text(&self) -> String {
        let Progress { run, skipped, attempt, manual_tasks, .. } = &self.progress;
        if let Some(reason) = skipped {
            let next = if self.progress.has_earlier_warnings() {
                "The last discard ended with a warning. Read it with `etcd-sync journal`."
            } else {
                "Check replication with `etcd-sync status`."
            };
            return wrap(&format!("Nothing to do: {reason}."), "", "") + &wrap(next, "Next: ", "      ");
        }
        let Some(Attempt { done, has_failed, journal_copy }) = attempt else { return String::new() };
        let status = status_text(done, &self.cluster, run.as_ref(), *has_failed);
        let tasks = ManualTask::text(manual_tasks, palette());
        format!("\n{}{}\n{status}{tasks}", done.text(palette()), journal_copy.text())
    }

    fn json(&self) -> Value {
        to_json(DiscardJson {
            plan: self.plan.as_ref().map(DiscardPlan::json),
            run: self.progress.run.as_ref(),
            skipped: self.progress.skipped.as_deref(),
            refused: SetOnFailure,
            error: SetOnFailure,
            result: self.progress.attempt.as_ref().map(|attempt| attempt.done.json()),
            left_to_you: &self.progress.manual_tasks,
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
    error: SetOnFailure,
    result: Option<OutcomeJson<'a>>,
    left_to_you: &'a [ManualTask],
}
