//! The report of a switchover or a failover.

use std::path::PathBuf;

use etcd_sync_model::journal::loss_report::{self, AccountJson};
use etcd_sync_model::journal::{Loss, PlannedStep, Run};
use serde::Serialize;
use serde_json::Value;

use super::plan::{MissingKeys, manual_tasks_text, run_report};
use super::start::Started;
use crate::output::text::labelled;
use crate::output::{CommandReport, palette, to_json};

/// The path of the copy of a run's journal, if there is one.
#[derive(Default)]
pub struct JournalCopy(pub(super) Option<PathBuf>);

impl JournalCopy {
    pub fn text(&self) -> String {
        let Some(path) = &self.0 else { return String::new() };
        labelled("Journal         ", &path.display().to_string())
    }
}

/// The run of a switch.
pub struct SwitchReport {
    pub run: Run,
    pub(super) stage: Stage,
    pub(super) started: Option<Started>,
}

pub(super) enum Stage {
    /// A check has stopped the switch, perhaps because of these keys.
    Stopped(Option<MissingKeys>),
    DryRun,
    NotStarted,
    Attempted(JournalCopy),
}

impl SwitchReport {
    /// The report of a switch that has not passed its checks yet.
    pub fn stopped(run: Run) -> SwitchReport {
        SwitchReport { run, stage: Stage::Stopped(None), started: None }
    }

    pub fn stop_for(&mut self, missing: MissingKeys) {
        self.stage = Stage::Stopped(Some(missing));
    }
}

impl CommandReport for SwitchReport {
    fn text(&self) -> String {
        let SwitchReport { run, stage: Stage::Attempted(copy), started } = self else { return String::new() };
        let causes = started.as_ref().map(Started::causes_text).unwrap_or_default();
        format!("\n{}{}{causes}{}", run_report::end_text(run), copy.text(), manual_tasks_text(run, palette()))
    }

    fn json(&self) -> Value {
        match &self.stage {
            Stage::Stopped(missing) => {
                let account = self.run.account();
                let loss = account.position.as_ref();
                to_json(StoppedJson { missing, loss, account: loss.is_some().then(|| loss_report::json(&account)) })
            }
            Stage::NotStarted => to_json(UnconfirmedJson { plan: &self.run.plan }),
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

/// The JSON document of a switch that was not confirmed.
#[derive(Serialize)]
struct UnconfirmedJson<'a> {
    plan: &'a [PlannedStep],
}

/// The JSON document of a switch that a check has stopped.
#[derive(Serialize)]
struct StoppedJson<'a> {
    missing: &'a Option<MissingKeys>,
    loss: Option<&'a Loss>,
    account: Option<AccountJson>,
}
