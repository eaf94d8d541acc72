//! The report of `rejoin`.

use common_text::wrap;
use etcd_sync_model::journal::Run;
use etcd_sync_pair::compat::output::rejoin_plan;
use serde::Serialize;
use serde_json::Value;

use super::plan::{OutcomeJson, RejoinPlan, RejoinResult, WritesOfBoth, WritesOfBothJson};
use crate::output::task::ManualTask;
use crate::output::{CommandReport, SetOnFailure, palette, to_json};
use crate::switch::JournalCopy;
use crate::switch::plan::run_report;

#[derive(Default)]
pub(super) struct RejoinReport {
    /// The writes of both clusters, if the operator must name the loser.
    pub writes: Option<WritesOfBoth>,
    pub plan: Option<RejoinPlan>,
    pub run: Option<Run>,
    pub skipped: Option<Skipped>,
    pub attempt: Option<Attempt>,
    pub manual_tasks: Vec<ManualTask>,
}

/// There is nothing to do.
pub(super) struct Skipped {
    pub reason: String,
    /// No synchronizer writes to the standby.
    pub is_idle: bool,
}

/// The result of executing the steps.
pub(super) struct Attempt {
    pub done: RejoinResult,
    pub has_failed: bool,
    pub journal_copy: JournalCopy,
}

impl CommandReport for RejoinReport {
    fn text(&self) -> String {
        if let Some(skipped) = &self.skipped {
            return skipped.text(self.run.as_ref().is_some_and(run_report::has_warnings));
        }
        let Some(Attempt { done, has_failed, journal_copy }) = &self.attempt else { return String::new() };
        let status = done.status_text(self.run.as_ref(), *has_failed);
        let tasks = ManualTask::text(&self.manual_tasks, palette());
        format!("\n{}{}\n{status}{tasks}", done.text(palette()), journal_copy.text())
    }

    fn json(&self) -> Value {
        to_json(RejoinJson {
            writes: self.writes.as_ref().map(WritesOfBoth::json),
            plan: self.plan.as_ref().map(|plan| rejoin_plan(to_json(plan.json()))),
            run: self.run.as_ref(),
            skipped: self.skipped.as_ref().map(|skipped| &skipped.reason),
            refused: SetOnFailure,
            error: SetOnFailure,
            result: self.attempt.as_ref().map(|attempt| attempt.done.json()),
            left_to_you: &self.manual_tasks,
        })
    }
}

impl Skipped {
    fn text(&self, run_has_warnings: bool) -> String {
        let mut next = Vec::new();
        if run_has_warnings {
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
        wrap(&format!("Nothing to do: {}.", self.reason), "", "") + &wrap(&next.join(" "), "Next: ", "      ")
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
