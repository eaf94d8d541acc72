//! The time for which the leader has had no answer from the primary's site.

use serde::{Deserialize, Serialize};

use crate::etcd::cluster_id::ClusterId;
use crate::versioned_record;

/// An unbroken silence that lasted until the record was written. Another observer's [sighting](super::sighting) breaks it too.
///
/// The record has no time of day, because clocks differ. It counts only for a reader that has seen it change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PrimarySilence {
    pub format: u32,
    /// The primary's cluster ID.
    pub primary: ClusterId,
    pub silent_ms: u64,
    /// The leader's configured etcd endpoints and API server. It has probed the recorded addresses too.
    pub probed: Vec<String>,
}

versioned_record!(PrimarySilence, name: "record of the primary's silence", format: 1);

impl PrimarySilence {
    /// Whether the leader has probed this cluster at all of these addresses.
    pub fn covers(&self, primary: ClusterId, addresses: &[String]) -> bool {
        self.primary == primary && addresses.iter().all(|address| self.probed.contains(address))
    }
}
