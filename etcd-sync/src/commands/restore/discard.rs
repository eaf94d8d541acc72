//! `etcd-sync restore --saved --discard`: deletes all values that are saved in etcd.

use anyhow::Result;
use etcd_sync_core::etcd::kv::printable;

use super::report::DiscardReport;
use super::source::Source;
use crate::commands::change::Change;
use crate::output::{CommandOutcome, Question};

pub(super) struct DiscardSaved<'a> {
    pub source: &'a Source,
    /// The number of keys in the plan's text.
    pub limit: usize,
}

impl Change for DiscardSaved<'_> {
    /// The keys of the saved values.
    type Facts = Vec<String>;
    type Plan = DiscardReport;

    async fn read(&self) -> Result<Vec<String>> {
        Ok(self.source.items.iter().map(|item| printable(&item.key)).collect())
    }

    fn decide(&self, saved: &Vec<String>) -> Result<DiscardReport> {
        Ok(DiscardReport { saved: saved.clone(), is_begun: false, discarded: None })
    }

    fn plan_text(&self, report: &DiscardReport) -> String {
        report.plan_text(self.limit)
    }

    async fn question(&self, saved: &mut Vec<String>, _: &mut DiscardReport) -> Result<Option<Question>> {
        Ok((!saved.is_empty()).then(|| Question::for_keys(saved.len() as u64, "delete the saved values permanently")))
    }

    async fn execute(&self, saved: Vec<String>, report: &mut DiscardReport) -> Result<CommandOutcome> {
        report.is_begun = true;
        let discarded = self.source.values.clear(&self.source.place, 0..saved.len()).await?;
        report.discarded = Some(discarded);
        Ok(CommandOutcome::success_if(discarded == saved.len() as u64))
    }

    fn refusal_effect(_: &Self::Plan) -> Option<&'static str> {
        Some("nothing was deleted")
    }
}
