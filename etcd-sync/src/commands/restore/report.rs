//! The reports of `restore`.

use common_text::count;
use etcd_sync_planner::restore::Report as Tally;
use etcd_sync_planner::restore::origins::Origins;
use etcd_sync_state::saved::FileHeader;
use serde_json::{Value, json};

use crate::output::Report;

pub(super) struct RestoreReport {
    /// The header, if the values come from a file.
    pub file: Option<FileHeader>,
    /// The runs that saved the values in etcd.
    pub origins: Origins,
    pub plan: Tally,
    pub result: Option<Tally>,
    /// The number of restored values that are no longer saved.
    pub cleared: u64,
    /// The number of keys per outcome in the text.
    pub limit: usize,
}

impl Report for RestoreReport {
    fn text(&self) -> String {
        let Some(result) = &self.result else { return String::new() };
        let mut text = format!("Done:\n{}", result.text(self.limit));
        if self.cleared > 0 {
            text += &format!("{:>9}  removed from the saved values\n", self.cleared);
        }
        text
    }

    fn json(&self) -> Value {
        json!({
            "file": self.file, "plan": self.plan.json(), "closed": self.plan.undecryptable(), "refused": null,
            "error": null, "result": self.result.as_ref().map(Tally::json), "cleared": self.cleared,
            "savedBy": self.origins.json(),
        })
    }
}

/// The report of `restore --saved --discard`.
pub(super) struct DiscardReport {
    /// The keys of the saved values.
    pub saved: Vec<String>,
    pub discarded: Option<u64>,
}

impl DiscardReport {
    /// Lists up to `limit` keys.
    pub fn plan_text(&self, limit: usize) -> String {
        let mut text = format!("{}:\n", count(self.saved.len() as u64, "saved value"));
        text.extend(self.saved.iter().take(limit).map(|key| format!("  {key}\n")));
        if self.saved.len() > limit {
            text += &format!("  … and {} more (--limit 0 shows all)\n", self.saved.len() - limit);
        }
        text
    }
}

impl Report for DiscardReport {
    fn text(&self) -> String {
        self.discarded.map(|discarded| format!("Deleted: {}\n", count(discarded, "saved value"))).unwrap_or_default()
    }

    fn json(&self) -> Value {
        json!({ "saved": self.saved, "refused": null, "discarded": self.discarded.unwrap_or(0) })
    }
}
