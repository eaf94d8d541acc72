//! The report of `rejoin` and `discard`.

use common_text::count;
use etcd_sync_model::journal::{Run, Step};
use serde::Serialize;
use serde_json::{Map, Value};

use super::plan::{FinalComparison, RejoinResult, StartingPoint, Terms};
use crate::output::site::Site;
use crate::output::task::ManualTask;
use crate::output::text::{labelled, paragraph};
use crate::output::{CommandOutcome, CommandReport, SetOnFailure, palette, to_json};
use crate::switch::plan::run_report;

/// The plan, and how far the command has come.
#[derive(Default)]
pub struct Report {
    pub terms: Terms,
    /// The cluster that becomes the standby, and its name in the closing status.
    pub standby: Site,
    pub cluster: String,
    /// The command's plan, and the fields that only its document has.
    pub plan: Option<Value>,
    pub own_fields: Map<String, Value>,
    /// The run that is about to start or continue, and the point from which it does.
    pub work: Option<(StartingPoint, Run)>,
    /// The run for the JSON document. It stays `None` until a real run has started.
    pub run: Option<Run>,
    /// The reason why there is nothing to do, and the advice that then replaces the usual next step.
    pub skipped: Option<String>,
    pub advice: Option<String>,
    /// The result of executing the steps.
    pub result: Option<RejoinResult>,
    pub has_failed: bool,
    pub journal_copy: String,
    pub manual_tasks: Vec<ManualTask>,
}

impl CommandReport for Report {
    fn text(&self) -> String {
        if let Some(reason) = &self.skipped {
            let warning = self.has_earlier_warnings().then_some(self.terms.after_warning);
            let advice = Vec::from_iter(warning.into_iter().chain(self.advice.as_deref())).join(" ");
            let next = if advice.is_empty() { "Check replication with `etcd-sync status`." } else { &advice };
            return paragraph(&format!("Nothing to do: {reason}.")) + &labelled("Next: ", next);
        }
        let Some(done) = &self.result else { return String::new() };
        let tasks = ManualTask::text(&self.manual_tasks, palette());
        format!("\n{}{}\n{}{tasks}", done.text(self.terms, palette()), self.journal_copy, self.status_text(done))
    }

    fn json(&self) -> Value {
        to_json(ReportJson {
            own_fields: &self.own_fields,
            plan: self.plan.as_ref(),
            run: self.run.as_ref(),
            skipped: self.skipped.as_ref(),
            refused: SetOnFailure,
            error: SetOnFailure,
            result: self.result.as_ref(),
            left_to_you: &self.manual_tasks,
        })
    }
}

impl Report {
    /// The outcome of a dry run, or of a command with nothing to do.
    pub fn outcome_of_plan(&self) -> CommandOutcome {
        CommandOutcome::success_if(!self.has_earlier_warnings())
    }

    /// The last lines: one status, and the next step.
    pub fn status_text(&self, done: &RejoinResult) -> String {
        let Report { terms, cluster, run, .. } = self;
        let Terms { source, new_role, if_complete, .. } = terms;
        let command = terms.command.name();
        let synchronizer = if done.synchronizer { terms.with_synchronizer } else { terms.without_synchronizer };
        let start =
            format!("Start {}'s API servers, if you stopped any. {synchronizer}", self.standby.or("the standby"));
        let id = run.as_ref().map(|run| format!(" (run {})", run.id)).unwrap_or_default();
        let (status, next) = match &done.proof {
            Some(FinalComparison::Complete { revision, compared }) if !self.has_failed => {
                let (ended, first) = if done.is_good() {
                    ("is complete", "")
                } else {
                    ("ended with a warning", "Read the warning above. ")
                };
                let status = format!(
                    "The {command} {ended}{id}. {cluster} {new_role}, and matches revision {revision} of the {source} \
                     ({}).",
                    count(*compared, "key")
                );
                (status, format!("{first}{start}{if_complete}"))
            }
            Some(FinalComparison::Differs { missed, mismatched, .. }) if !self.has_failed => {
                let status = format!(
                    "The {command} ended with differences{id}. {cluster} {new_role}, with {} missed and {} different.",
                    count(*missed, "key"),
                    count(*mismatched, "value")
                );
                (status, format!("Run `etcd-sync check --deep` to list them. {start}"))
            }
            _ => {
                let step = run.as_ref().and_then(Run::next).map(Step::name);
                let at = step.map(|step| format!(" at {step}")).unwrap_or_default();
                let role =
                    if done.role_changed { format!(" {cluster} already has the standby role.") } else { String::new() };
                let next = "Fix the cause, then run the same command again.";
                (format!("The {command} stopped{at}{id}.{role}"), next.to_owned())
            }
        };
        paragraph(&status) + &labelled("Next: ", &next)
    }

    /// Whether there is nothing to do, and the last run has ended with a warning.
    fn has_earlier_warnings(&self) -> bool {
        self.skipped.is_some() && self.run.as_ref().is_some_and(run_report::has_warnings)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ReportJson<'a> {
    #[serde(flatten)]
    own_fields: &'a Map<String, Value>,
    plan: Option<&'a Value>,
    run: Option<&'a Run>,
    skipped: Option<&'a String>,
    refused: SetOnFailure,
    error: SetOnFailure,
    result: Option<&'a RejoinResult>,
    left_to_you: &'a [ManualTask],
}
