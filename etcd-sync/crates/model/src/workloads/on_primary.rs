//! Records the workloads that are not ready on the primary. The standby's controllers overwrite the copied status, so
//! that is unknown after the primary's loss.

use std::collections::{BTreeSet, HashMap};

use common_text::UnixMs;
use serde::{Deserialize, Serialize};

use super::Workload;

/// A workload that was ready within this time still counts as ready. It may be an early victim of the disaster.
const READY_WITHIN_MS: u64 = 3_600_000;
/// The number of recorded workloads. A promotion expects the others to become ready.
const RECORDED_MAX: usize = 1_000;

/// The UIDs of the workloads that are not ready on the primary. The JSON is a storage format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadyOnPrimary {
    uids: BTreeSet<String>,
}

/// The time at which each of the primary's workloads last counted as ready.
#[derive(Debug, Default)]
pub struct ReadyTimes {
    times: HashMap<String, UnixMs>,
}

impl UnreadyOnPrimary {
    pub fn contains(&self, uid: &str) -> bool {
        self.uids.contains(uid)
    }
}

impl ReadyTimes {
    /// Continues the record of an earlier leader, which may have seen any other workload ready.
    pub fn after<'a>(record: &UnreadyOnPrimary, all: impl Iterator<Item = &'a Workload>, now: UnixMs) -> ReadyTimes {
        let ready = all.filter(|workload| !record.contains(&workload.uid));
        ReadyTimes { times: ready.map(|workload| (workload.uid.clone(), now)).collect() }
    }

    /// Takes the primary's current workloads, and returns the record.
    pub fn update<'a>(&mut self, all: impl Iterator<Item = &'a Workload>, now: UnixMs) -> UnreadyOnPrimary {
        self.times.retain(|_, ready_at| now.ms_since(*ready_at) < READY_WITHIN_MS);
        let mut record = UnreadyOnPrimary::default();
        for workload in all.filter(|workload| workload.wanted > 0) {
            if workload.reported_ready >= workload.wanted {
                self.times.insert(workload.uid.clone(), now);
            } else if !self.times.contains_key(&workload.uid) && record.uids.len() < RECORDED_MAX {
                record.uids.insert(workload.uid.clone());
            }
        }
        record
    }
}
