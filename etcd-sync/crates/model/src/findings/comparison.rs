//! The summary of a comparison of both clusters.

use std::collections::HashSet;

use common_text::UnixMs;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

use crate::compare::check::CheckReport;

/// The part of a key that identifies a Machine object, below any prefix.
pub const MACHINES: &str = "/platform.tkestack.io/machines/";

/// The comparison of all keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Compared {
    /// The preflight compared the clusters.
    Now(Comparison),
    /// The clusters could not be compared.
    Failed { why: String, last: LastComparison },
}

/// The monitor's last comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LastComparison {
    /// `--monitor` is not set.
    NoMonitor,
    /// The request to the monitor failed with this error.
    Unavailable(String),
    Available(Comparison),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    pub keys: u64,
    /// The primary's revision at which the keys were compared.
    pub revision: PrimaryRevision,
    pub standby_revision: StandbyRevision,
    /// A synchronizer was running.
    pub synchronizer: bool,
    /// The number of keys that only the primary has.
    pub missed: u64,
    pub missed_keys: Vec<String>,
    /// The key and size in bytes of the largest missing value that the standby's etcd refuses.
    pub too_large: Option<(String, u64)>,
    /// The number of keys that only the standby has.
    pub surplus: u64,
    pub surplus_keys: Vec<String>,
    /// The number of values that differ in more than their status.
    pub mismatched: u64,
    pub mismatched_keys: Vec<String>,
    /// The number of differences that were not examined.
    pub unproved: u64,
    /// The end time by the monitor's clock. `None` for the preflight's own comparison.
    pub ended_ms: Option<UnixMs>,
}

impl Comparison {
    /// Maximum length of each list of keys.
    pub const KEYS_MAX: usize = 1_000;

    pub fn of(report: &CheckReport) -> Comparison {
        let keys = |kept: &crate::compare::check::CappedList| {
            kept.first.iter().take(Self::KEYS_MAX).map(|finding| finding.key.to_string()).collect()
        };
        Comparison {
            keys: report.compared,
            revision: report.at.primary_revision,
            standby_revision: report.at.standby_revision,
            synchronizer: report.at.synchronizer,
            missed: report.missed.count,
            missed_keys: keys(&report.missed),
            too_large: (report.missed.first.iter())
                .filter_map(|finding| Some((finding.key.to_string(), finding.too_large?)))
                .max_by_key(|(_, bytes)| *bytes),
            surplus: report.surplus.count,
            surplus_keys: keys(&report.surplus),
            mismatched: report.mismatched.count,
            mismatched_keys: keys(&report.mismatched),
            unproved: report.unproved,
            ended_ms: None,
        }
    }

    /// Removes the keys in `arrived`, which the standby has received since the comparison, from the differences.
    /// `applied` is the primary's revision in the standby's checkpoint.
    ///
    /// If the checkpoint has reached the compared revision and most listed keys have arrived, the unlisted ones count
    /// as unexamined.
    pub fn remove_arrived(&mut self, arrived: &HashSet<String>, applied: PrimaryRevision) {
        self.too_large.take_if(|(key, _)| arrived.contains(key));
        let lists = [(&mut self.missed, &mut self.missed_keys), (&mut self.mismatched, &mut self.mismatched_keys)];
        for (count, keys) in lists {
            let unlisted = count.saturating_sub(keys.len() as u64);
            let resolved = keys.extract_if(.., |key| arrived.contains(key)).count();
            let unexamined = if applied >= self.revision && resolved > keys.len() { unlisted } else { 0 };
            *count = keys.len() as u64 + unlisted - unexamined;
            self.unproved += unexamined;
        }
    }
}
