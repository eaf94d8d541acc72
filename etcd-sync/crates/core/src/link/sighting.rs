//! A contact with the primary by a program other than the leader.

use common_text::UnixMs;
use serde::{Deserialize, Serialize};

use super::state::PrimaryContact;
use crate::etcd::cluster_id::ClusterId;
use crate::revision::PrimaryRevision;
use crate::versioned_record;

/// The time between two sightings of the monitor, while it reaches the primary and the leader records no contact.
pub const SIGHTING_INTERVAL_MS: u64 = 5_000;

/// Evidence that the primary was up although the leader had no contact with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Sighting {
    pub format: u32,
    /// The primary's cluster ID.
    pub primary: ClusterId,
    /// `None` if only a probe has reached the primary's site.
    pub revision: Option<PrimaryRevision>,
    /// By the observer's clock.
    pub at_ms: UnixMs,
    /// The observer records again for as long as it reaches the primary. The monitor does, and a command does not.
    pub is_repeated: bool,
}

versioned_record!(Sighting, name: "record of a sighting of the primary", format: 1);

impl Sighting {
    pub fn contact(&self) -> Option<PrimaryContact> {
        self.revision.map(|revision| PrimaryContact { revision, at_ms: self.at_ms, stalled: false })
    }
}
