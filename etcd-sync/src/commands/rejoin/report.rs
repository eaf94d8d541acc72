//! The report of `rejoin`.

use common_text::wrap;
use etcd_sync_model::journal::Run;
use etcd_sync_pair::compat::output::rejoin_plan;
use serde::Serialize;
use serde_json::Value;

use super::attempt::{Attempt, Progress};
use super::plan::{OutcomeJson, RejoinPlan, WritesOfBoth, WritesOfBothJson};
use crate::output::task::ManualTask;
use crate::output::{CommandReport, SetOnFailure, palette, to_json};

#[derive(Default)]
pub struct RejoinReport {
    /// The writes of both clusters, if the operator must name the loser.
    pub writes: Option<WritesOfBoth>,
    pub plan: Option<RejoinPlan>,
    /// The cluster is already a standby, and no synchronizer writes to it.
    pub is_idle: bool,
    pub progress: Progress,
}

impl CommandReport for RejoinReport {
    fn text(&self) -> String {
        let Progress { run, skipped, attempt, manual_tasks, .. } = &self.progress;
        if let Some(reason) = skipped {
            return self.skipped_text(reason);
        }
        let Some(Attempt { done, has_failed, journal_copy }) = attempt else { return String::new() };
        let status = done.status_text(run.as_ref(), *has_failed);
        let tasks = ManualTask::text(manual_tasks, palette());
        format!("\n{}{}\n{status}{tasks}", done.text(palette()), journal_copy.text())
    }

    fn json(&self) -> Value {
        to_json(RejoinJson {
            writes: self.writes.as_ref().map(WritesOfBoth::json),
            plan: self.plan.as_ref().map(|plan| rejoin_plan(to_json(plan.json()))),
            run: self.progress.run.as_ref(),
            skipped: self.progress.skipped.as_ref(),
            refused: SetOnFailure,
            error: SetOnFailure,
            result: self.progress.attempt.as_ref().map(|attempt| attempt.done.json()),
            left_to_you: &self.progress.manual_tasks,
        })
    }
}

impl RejoinReport {
    fn skipped_text(&self, reason: &str) -> String {
        let mut next = Vec::new();
        if self.progress.has_earlier_warnings() {
            next.push(
                "The last rejoin ended with a warning. Read it with `etcd-sync journal`, and compare the keys with \
                 `etcd-sync check --deep`.",
            );
        }
        if self.is_idle {
            next.push(
                "Install the synchronizer on the standby (docs/install.md): none is running. If users were switched \
                 to the standby by hand, run this command with --already-switched --switched-back instead.",
            );
        }
        if next.is_empty() {
            next.push("Check replication with `etcd-sync status`.");
        }
        wrap(&format!("Nothing to do: {reason}."), "", "") + &wrap(&next.join(" "), "Next: ", "      ")
    }
}

/// The JSON document of `rejoin`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RejoinJson<'a> {
    writes: Option<WritesOfBothJson<'a>>,
    plan: Option<Value>,
    run: Option<&'a Run>,
    skipped: Option<&'a String>,
    refused: SetOnFailure,
    error: SetOnFailure,
    result: Option<OutcomeJson<'a>>,
    left_to_you: &'a [ManualTask],
}
