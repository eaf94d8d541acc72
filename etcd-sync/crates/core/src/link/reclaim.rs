//! The record of `undo --reclaim`, which makes a demoted cluster the primary again without the promoted one.

use common_text::UnixMs;
use serde::{Deserialize, Serialize};

use crate::etcd::kv::Revision;
use crate::link::role::Promotion;
use crate::revision::PrimaryRevision;
use crate::versioned_record;

/// Key of the [`Reclaim`] in the reclaimed cluster. It is deleted when that cluster becomes a standby.
pub const RECLAIM: &[u8] = b"/etcd-sync/reclaim";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Reclaim {
    pub format: u32,
    /// ID of the run that had demoted this cluster, and whose promotion is overridden.
    pub run: String,
    /// The user and host that ran the command.
    pub by: String,
    /// Time of the reclaim.
    pub at_ms: UnixMs,
}

versioned_record!(Reclaim, name: "record of the reclaim", format: 1);

impl Reclaim {
    pub fn new(run: &str, by: &str, at_ms: UnixMs) -> Reclaim {
        Reclaim { format: Reclaim::FORMAT, run: run.to_owned(), by: by.to_owned(), at_ms }
    }
}

/// A reclaim, and the reclaimed cluster's revision at that moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredReclaim {
    pub reclaim: Reclaim,
    pub revision: Revision,
}

impl StoredReclaim {
    /// Whether the other cluster's `promotion` is the overridden one. A later one has copied the reclaim's revision.
    pub fn overrides(&self, promotion: &Promotion) -> bool {
        promotion.run == self.reclaim.run || promotion.revision < PrimaryRevision(self.revision)
    }
}
