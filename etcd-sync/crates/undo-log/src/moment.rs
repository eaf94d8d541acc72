//! A point in the primary's history.

use common_text::{UnixMs, moment};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::PrimaryRevision;
use serde::{Deserialize, Serialize};

/// A revision of the primary, and the time at which the standby received it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Moment {
    pub revision: PrimaryRevision,
    /// By the leader's clock.
    pub at_ms: UnixMs,
}

impl Moment {
    /// The earliest moment that the changes after this checkpoint can restore.
    pub fn of(checkpoint: &Checkpoint) -> Moment {
        Moment { revision: checkpoint.revision, at_ms: checkpoint.at_ms }
    }
}

impl std::fmt::Display for Moment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "revision {} ({})", self.revision, moment(self.at_ms))
    }
}
