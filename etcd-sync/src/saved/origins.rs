//! Shows which runs saved the values in etcd, and why.

use std::collections::BTreeMap;

use common_text::{count, wrap};
use etcd_sync_core::link::saved::{Origin, Reason};
use serde::Serialize;

/// The number of saved values for each run and reason.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origins(BTreeMap<Origin, u64>);

impl<'a> FromIterator<&'a Origin> for Origins {
    fn from_iter<I: IntoIterator<Item = &'a Origin>>(origins: I) -> Origins {
        let mut counts = BTreeMap::new();
        origins.into_iter().for_each(|origin| *counts.entry(origin.clone()).or_default() += 1);
        Origins(counts)
    }
}

impl Origins {
    pub fn text(&self) -> String {
        let line = |(Origin { run, reason }, values): (&Origin, &u64)| {
            wrap(&format!("{run}: {}, {}", count(*values, "value"), reason_text(*reason)), "  ", "    ")
        };
        self.0.iter().map(line).collect()
    }

    pub fn json(&self) -> Vec<OriginJson<'_>> {
        self.0
            .iter()
            .map(|(origin, count)| OriginJson { run: &origin.run, reason: origin.reason.name(), count: *count })
            .collect()
    }
}

fn reason_text(reason: Reason) -> &'static str {
    match reason {
        Reason::NotReplicated => "never replicated",
        Reason::Unproved => "perhaps replicated, and then changed or deleted on purpose",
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

/// The values of one [`Origin`] in a JSON document.
#[derive(Serialize)]
pub struct OriginJson<'a> {
    run: &'a str,
    reason: &'a str,
    count: u64,
}
