//! Deprecated metrics and JSON fields of release 14450b8. Each has the same value as its replacement.

use etcd_sync_model::compare::check::CheckReport;
use etcd_sync_model::journal::{Command, Run, Step};
use serde::Serialize;
use serde_json::{Value, json};

use super::records::RENAMED_STEPS;

/// Name and help of the daemon's earlier gauge for a pause.
pub const DAEMON_PAUSED: (&str, &str) = ("etcd_sync_held", "Deprecated: use etcd_sync_paused");

/// Name and help of the monitor's earlier gauge for a pause.
pub const MONITOR_PAUSED: (&str, &str) = ("etcd_sync_monitor_held", "Deprecated: use etcd_sync_monitor_paused");

/// Adds the earlier fields to the JSON of `status`.
pub fn status(mut status: Value) -> Value {
    status["held"] = match &status["paused"] {
        Value::Null => Value::Null,
        pause => json!({ "held": pause["paused"], "since_ms": pause["since_ms"], "holder": pause["holder"] }),
    };
    status
}

/// Adds the earlier fields to the JSON of `plan`.
pub fn plan(mut plan: Value) -> Value {
    plan["held"] = plan["paused"].clone();
    plan
}

/// Adds the earlier fields to the JSON of a rejoin's plan.
pub fn rejoin_plan(mut plan: Value) -> Value {
    plan["parting"] = plan["divergence"].clone();
    plan
}

/// Adds the durations of the steps under their earlier names to the JSON of a run.
pub fn run(run: &Run, mut report: Value) -> Value {
    let Some(took) = report["tookMilliseconds"].as_object_mut() else { return report };
    for (old_name, step) in RENAMED_STEPS {
        if let Some(milliseconds) = took.get(step.name()).cloned() {
            took.insert(old_name.to_owned(), milliseconds);
        }
    }
    // A failover no longer has the step `restart-first`, so report 0 to keep the field in the output.
    if run.command == Command::Failover && run.last(Step::Promote).is_some() {
        took.entry(Step::RestartFirst.name()).or_insert(0.into());
    }
    report
}

/// The deprecated JSON fields of `check` and `/check`.
#[derive(Debug, Serialize)]
pub struct CheckFields<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    held: Option<&'a str>,
    sealed: u64,
}

impl<'a> CheckFields<'a> {
    pub fn new(report: &'a CheckReport) -> Self {
        CheckFields { held: report.at.paused.as_deref(), sealed: report.undecryptable }
    }
}

/// The deprecated JSON fields of the standby in the monitor's state.
#[derive(Clone, Debug, Serialize)]
pub struct StandbyFields<P> {
    held: Option<P>,
}

impl<P> StandbyFields<P> {
    /// Copies `paused` into its deprecated alias `held`.
    pub fn new(paused: Option<P>) -> Self {
        StandbyFields { held: paused }
    }
}

impl<P> Default for StandbyFields<P> {
    fn default() -> Self {
        StandbyFields::new(None)
    }
}
