//! `etcd-sync restore --saved --discard`: deletes all values that are saved in the etcd of one cluster.

use anyhow::{Context, Result};
use common_text::count;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;
use serde::Serialize;
use serde_json::Value;

use super::saved::{NONE_HERE, is_promoted};
use crate::commands::change::Operation;
use crate::output::text::remainder;
use crate::output::{Answers, CommandOutcome, CommandReport, Decision, Next, Question, SetOnFailure, to_json};
use crate::saved::entries::Store;
use crate::write_back::primary::TIMEOUT;

/// The number of keys in the plan's text without `--limit`.
const KEYS_SHOWN: usize = 100;

pub(super) struct DiscardSaved<'a> {
    pub config: &'a Config,
    pub limit: Option<usize>,
}

#[derive(Serialize)]
pub(super) struct DiscardReport {
    /// The keys of the saved values.
    saved: Vec<String>,
    refused: SetOnFailure,
    /// `None` if the deletion has failed, so that the number is unknown.
    discarded: Option<u64>,
    #[serde(skip)]
    is_done: bool,
}

impl Operation for DiscardSaved<'_> {
    /// The values, and the name of their cluster.
    type Facts = (Store, String);
    type Plan = DiscardReport;

    /// Takes the standby's values before the primary's, unless those are reverted edits that wait for a decision.
    async fn read(&self) -> Result<Self::Facts> {
        let pair = Pair::new(self.config)?;
        let is_promoted = is_promoted(&pair).await?;
        let own = Store::read(&pair.standby, &pair.keys).await?;
        let is_other_first = if is_promoted {
            own.values.iter().all(|saved| saved.marker.is_none())
        } else {
            self.config.follow_roles && own.values.is_empty()
        };
        if is_other_first {
            match read_within(TIMEOUT, Store::read(&pair.primary, &pair.keys)).await {
                Ok(other) if !other.values.is_empty() => return Ok((other, self.config.primary.label())),
                Err(error) if is_promoted && own.values.is_empty() => return Err(error).context(NONE_HERE),
                Err(error) => tracing::warn!(%error, "the other cluster cannot be read, so its saved values stay"),
                Ok(_) => {}
            }
        }
        Ok((own, self.config.standby.label()))
    }

    fn decide(&self, (store, cluster): &Self::Facts, _: &Answers) -> Result<Decision<DiscardReport>> {
        let mut saved = Vec::from_iter(store.values.iter().map(|saved| printable(&saved.kv.key)));
        saved.sort();
        let values = saved.len() as u64;
        let limit = self.limit.unwrap_or(KEYS_SHOWN);
        let mut text = format!("{} in {cluster}:\n", count(values, "saved value"));
        text.extend(saved.iter().take(limit).map(|key| format!("  {key}\n")));
        let next = match values {
            0 => Next::Nothing,
            _ => Next::Confirm(Question::for_keys(values, "delete the saved values permanently")),
        };
        let plan = DiscardReport { saved, refused: SetOnFailure, discarded: Some(0), is_done: false };
        Ok(Decision { plan, text: vec![text + &remainder(values, limit)], next: Ok(next) })
    }

    async fn execute(&self, (store, _): Self::Facts, report: &mut DiscardReport) -> Result<CommandOutcome> {
        report.discarded = None;
        let discarded = store.delete(&store.values).await?;
        report.discarded = Some(discarded);
        report.is_done = true;
        Ok(CommandOutcome::success_if(discarded == store.values.len() as u64))
    }

    fn refusal_effect(_: &DiscardReport) -> Option<&'static str> {
        Some("nothing was deleted")
    }
}

impl CommandReport for DiscardReport {
    fn text(&self) -> String {
        let discarded = self.discarded.filter(|_| self.is_done);
        discarded.map(|discarded| format!("Deleted: {}\n", count(discarded, "saved value"))).unwrap_or_default()
    }

    fn json(&self) -> Value {
        to_json(self)
    }
}
