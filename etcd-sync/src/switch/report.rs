//! The report of a switchover or a failover.

use std::path::PathBuf;

use common_text::wrap;
use etcd_sync_model::journal::{PlannedStep, Run};
use serde::Serialize;
use serde_json::Value;

use super::plan::{manual_tasks_text, run_report};
use crate::output::{CommandReport, palette, to_json};

/// The path of the copy of a run's journal, if there is one.
#[derive(Default)]
pub struct JournalCopy(pub(super) Option<PathBuf>);

impl JournalCopy {
    pub fn text(&self) -> String {
        let Some(path) = &self.0 else { return String::new() };
        wrap(&path.display().to_string(), "Journal         ", "                ")
    }
}

/// A switch that has passed its checks.
pub(super) enum SwitchReport {
    DryRun(Run),
    Unconfirmed(Run),
    Attempted { run: Run, copy: JournalCopy },
}

impl CommandReport for SwitchReport {
    fn text(&self) -> String {
        match self {
            SwitchReport::DryRun(_) | SwitchReport::Unconfirmed(_) => String::new(),
            SwitchReport::Attempted { run, copy } => {
                format!("\n{}{}{}", run_report::end_text(run), copy.text(), manual_tasks_text(run, palette()))
            }
        }
    }

    fn json(&self) -> Value {
        match self {
            SwitchReport::Unconfirmed(run) => to_json(UnconfirmedJson { plan: &run.plan }),
            SwitchReport::DryRun(run) | SwitchReport::Attempted { run, .. } => run_json(run),
        }
    }
}

/// The JSON of a run, with the fields of earlier releases.
pub fn run_json(run: &Run) -> Value {
    etcd_sync_pair::compat::output::run(run, to_json(run_report::json(run)))
}

/// The JSON document of a switch that was not confirmed.
#[derive(Serialize)]
struct UnconfirmedJson<'a> {
    plan: &'a [PlannedStep],
}
