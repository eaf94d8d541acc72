//! The report of `rejoin`.

use etcd_sync_model::journal::Run;
use serde::Serialize;
use serde_json::Value;

use super::attempt::{Attempt, Progress};
use super::plan::{OutcomeJson, RejoinPlan, WritesOfBoth, WritesOfBothJson};
use crate::output::site::Site;
use crate::output::task::ManualTask;
use crate::output::text::{labelled, paragraph};
use crate::output::{CommandReport, SetOnFailure, palette, to_json};

#[derive(Default)]
pub struct RejoinReport {
    /// The writes of both clusters, if the operator must name the loser.
    pub writes: Option<WritesOfBoth>,
    pub plan: Option<RejoinPlan>,
    /// The cluster, if it is already a standby and no synchronizer writes to it.
    pub idle_standby: Option<Site>,
    pub progress: Progress,
}

impl CommandReport for RejoinReport {
    fn text(&self) -> String {
        let progress = &self.progress;
        progress.text(self.advice().as_deref(), |attempt| {
            attempt.done.status_text(progress.run.as_ref(), attempt.has_failed)
        })
    }

    fn json(&self) -> Value {
        to_json(RejoinJson {
            writes: self.writes.as_ref().map(WritesOfBoth::json),
            plan: self.plan.as_ref().map(|plan| to_json(plan.json())),
            progress: self.progress.json(),
        })
    }
}

impl RejoinReport {
    /// The next steps if there is nothing to do.
    fn advice(&self) -> Option<String> {
        let mut next = Vec::new();
        if self.progress.has_earlier_warnings() {
            next.push(
                "The last rejoin ended with a warning. Read it with `etcd-sync journal`, and compare the keys with \
                 `etcd-sync check --deep`."
                    .to_owned(),
            );
        }
        if let Some(site) = &self.idle_standby {
            let standby = site.or("the standby");
            next.push(format!(
                "Install the synchronizer on {standby} (docs/install.md): none is running. If users were switched to \
                 {standby} by hand, run this command with --already-switched --switched-back instead."
            ));
        }
        (!next.is_empty()).then(|| next.join(" "))
    }
}

impl Progress {
    /// The closing text. `advice` replaces the usual next step if there is nothing to do.
    pub fn text(&self, advice: Option<&str>, status: impl FnOnce(&Attempt) -> String) -> String {
        if let Some(reason) = &self.skipped {
            let next = advice.unwrap_or("Check replication with `etcd-sync status`.");
            return paragraph(&format!("Nothing to do: {reason}.")) + &labelled("Next: ", next);
        }
        let Some(attempt) = &self.attempt else { return String::new() };
        let tasks = ManualTask::text(&self.manual_tasks, palette());
        format!("\n{}{}\n{}{tasks}", attempt.done.text(palette()), attempt.journal_copy.text(), status(attempt))
    }

    pub fn json(&self) -> ProgressJson<'_> {
        ProgressJson {
            run: self.run.as_ref(),
            skipped: self.skipped.as_ref(),
            refused: SetOnFailure,
            error: SetOnFailure,
            result: self.attempt.as_ref().map(|attempt| attempt.done.json()),
            left_to_you: &self.manual_tasks,
        }
    }
}

/// The JSON document of `rejoin`.
#[derive(Serialize)]
struct RejoinJson<'a> {
    writes: Option<WritesOfBothJson<'a>>,
    plan: Option<Value>,
    #[serde(flatten)]
    progress: ProgressJson<'a>,
}

/// The fields that the documents of `rejoin` and `discard` share.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ProgressJson<'a> {
    run: Option<&'a Run>,
    skipped: Option<&'a String>,
    refused: SetOnFailure,
    error: SetOnFailure,
    result: Option<OutcomeJson<'a>>,
    left_to_you: &'a [ManualTask],
}
