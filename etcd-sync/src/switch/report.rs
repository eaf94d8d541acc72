//! The report of a switchover or a failover.

use etcd_sync_model::journal::{Run, loss_report};
use serde::Serialize;
use serde_json::{Value, json};

use super::plan::{MissingKeys, manual_tasks_text, run_report};
use super::start::Started;
use crate::output::{CommandReport, palette, to_json};

/// The run of a switch.
pub struct SwitchReport {
    pub run: Run,
    pub(super) stage: Stage,
    pub(super) started: Option<Started>,
}

pub(super) enum Stage {
    /// A check has stopped the switch, perhaps because of these keys.
    Stopped(Option<MissingKeys>),
    /// A check has stopped a switchover, whose preflight has this JSON document.
    Refused(Value),
    DryRun,
    NotStarted,
    /// Has the line that names the copy of the journal.
    Attempted(String),
}

impl SwitchReport {
    /// The report of a switch that has not passed its checks yet.
    pub fn stopped(run: Run) -> SwitchReport {
        SwitchReport { run, stage: Stage::Stopped(None), started: None }
    }

    pub fn stop_for(&mut self, missing: MissingKeys) {
        self.stage = Stage::Stopped(Some(missing));
    }

    /// Reports the preflight's document, unless the plan is presented later.
    pub fn show_preflight(&mut self, preflight: Value) {
        self.stage = Stage::Refused(preflight);
    }
}

impl CommandReport for SwitchReport {
    fn text(&self) -> String {
        let SwitchReport { run, stage: Stage::Attempted(copy), started } = self else { return String::new() };
        let causes = started.as_ref().map(Started::causes_text).unwrap_or_default();
        format!("\n{}{copy}{causes}{}", run_report::end_text(run), manual_tasks_text(run, palette()))
    }

    fn json(&self) -> Value {
        match &self.stage {
            Stage::Stopped(missing) => {
                let account = self.run.account();
                let loss = account.position.as_ref();
                json!({"missing": missing, "loss": loss, "account": loss.map(|_| loss_report::json(&account))})
            }
            Stage::Refused(preflight) => json!({"preflight": preflight}),
            Stage::NotStarted => json!({"plan": self.run.plan}),
            Stage::DryRun | Stage::Attempted(_) => {
                to_json(SwitchJson { run: run_report::json(&self.run), start: self.started.as_ref() })
            }
        }
    }
}

/// The JSON of a run.
pub fn run_json(run: &Run) -> Value {
    to_json(run_report::json(run))
}

/// The JSON document of a switch.
#[derive(Serialize)]
struct SwitchJson<'a> {
    #[serde(flatten)]
    run: run_report::RunJson<'a>,
    start: Option<&'a Started>,
}
