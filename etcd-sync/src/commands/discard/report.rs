//! The report of `discard`.

use serde::Serialize;
use serde_json::Value;

use super::plan::{DiscardPlan, PlanJson, status_text};
use crate::commands::rejoin::attempt::Progress;
use crate::commands::rejoin::report::ProgressJson;
use crate::output::{CommandReport, to_json};

#[derive(Default)]
pub(super) struct DiscardReport {
    /// The name of the discarded cluster.
    pub cluster: String,
    pub plan: Option<DiscardPlan>,
    pub progress: Progress,
}

impl CommandReport for DiscardReport {
    fn text(&self) -> String {
        let DiscardReport { cluster, progress, .. } = self;
        let warning = "The last discard ended with a warning. Read it with `etcd-sync journal`.";
        let advice = progress.has_earlier_warnings().then_some(warning);
        progress.text(advice, |attempt| status_text(&attempt.done, cluster, progress.run.as_ref(), attempt.has_failed))
    }

    fn json(&self) -> Value {
        to_json(DiscardJson { plan: self.plan.as_ref().map(DiscardPlan::json), progress: self.progress.json() })
    }
}

/// The JSON document of `discard`.
#[derive(Serialize)]
struct DiscardJson<'a> {
    plan: Option<PlanJson<'a>>,
    #[serde(flatten)]
    progress: ProgressJson<'a>,
}
