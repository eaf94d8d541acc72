//! Shows which runs saved the values in etcd, and why.

use std::collections::BTreeMap;

use common_text::{count, wrap};
use etcd_sync_core::link::saved::{Origin, Reason};
use serde::Serialize;

use super::entries::Store;

/// The values that one run has saved for one reason.
#[derive(Serialize)]
pub struct SavedByRun<'a> {
    run: &'a str,
    reason: Reason,
    count: u64,
}

impl SavedByRun<'_> {
    pub fn all(stores: &[Store]) -> Vec<SavedByRun<'_>> {
        let mut counts: BTreeMap<&Origin, u64> = BTreeMap::new();
        let origins = stores.iter().flat_map(|store| &store.values).filter_map(|saved| saved.origin.as_ref());
        origins.for_each(|origin| *counts.entry(origin).or_default() += 1);
        counts.into_iter().map(|(Origin { run, reason }, count)| SavedByRun { run, reason: *reason, count }).collect()
    }

    pub fn text(&self) -> String {
        wrap(&format!("{}: {}, {}", self.run, count(self.count, "value"), reason_text(self.reason)), "  ", "    ")
    }
}

fn reason_text(reason: Reason) -> &'static str {
    match reason {
        Reason::NotReplicated => "never replicated",
        Reason::Unproved => "perhaps replicated, and then changed or deleted on purpose",
        Reason::Older => "from before the switch, and changed or deleted since",
        Reason::NeverActivated => "never activated",
        Reason::WrittenMeanwhile => "written while the command ran",
        Reason::Pruned => "pruned as surplus",
        Reason::Approved => "dropped with your approval",
        Reason::Rewound => "removed by a rewind",
        Reason::DeletedSince => "never replicated, and deleted on the new primary since",
        Reason::Discarded => "written during a promotion that was taken back",
        Reason::Replaced => "replaced with a saved value",
        Reason::Dependent => "left without an owner",
        Reason::Own => "made on the standby, and replaced by a copy",
        Reason::Omitted => "omitted in favour of the standby's own object",
        Reason::Unknown => "saved by a newer release",
    }
}
