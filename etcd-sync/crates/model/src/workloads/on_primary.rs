//! Records the workloads that are not ready on the primary. The standby's controllers overwrite the copied status, so
//! that is unknown after the primary's loss.

use std::collections::{BTreeMap, HashMap};

use common_text::UnixMs;
use serde::{Deserialize, Serialize};

use super::Workload;

/// A workload that was ready within this time still counts as ready. It may be an early victim of the disaster.
const READY_WITHIN_MS: u64 = 3_600_000;
/// The number of recorded workloads. A promotion expects the others to become ready.
const RECORDED_MAX: usize = 1_000;

/// The workloads that are not ready on the primary. The JSON is a storage format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadyOnPrimary {
    /// The number of ready pods, by the workload's UID.
    ready: BTreeMap<String, u64>,
}

/// The time at which each of the primary's workloads last counted as ready.
#[derive(Debug, Default)]
pub struct ReadyTimes {
    times: HashMap<String, UnixMs>,
}

impl UnreadyOnPrimary {
    /// Whether a workload was not ready, and had no more ready pods than these.
    pub fn had_at_most(&self, uid: &str, ready: u64) -> bool {
        self.ready.get(uid).is_some_and(|recorded| *recorded <= ready)
    }
}

impl ReadyTimes {
    /// Continues the record of an earlier leader, which may have seen any other workload ready.
    pub fn after<'a>(record: &UnreadyOnPrimary, all: impl Iterator<Item = &'a Workload>, now: UnixMs) -> ReadyTimes {
        let ready = all.filter(|workload| !record.ready.contains_key(&workload.uid));
        ReadyTimes { times: ready.map(|workload| (workload.uid.clone(), now)).collect() }
    }

    /// Takes the primary's current workloads, and returns the record.
    pub fn update<'a>(&mut self, all: impl Iterator<Item = &'a Workload>, now: UnixMs) -> UnreadyOnPrimary {
        self.times.retain(|_, ready_at| now.ms_since(*ready_at) < READY_WITHIN_MS);
        let mut record = UnreadyOnPrimary::default();
        for workload in all.filter(|workload| workload.wanted > 0) {
            if workload.reported_ready >= workload.wanted {
                self.times.insert(workload.uid.clone(), now);
            } else if !self.times.contains_key(&workload.uid) && record.ready.len() < RECORDED_MAX {
                record.ready.insert(workload.uid.clone(), workload.reported_ready);
            }
        }
        record
    }
}
