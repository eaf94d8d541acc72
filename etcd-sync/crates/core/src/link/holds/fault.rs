//! The leader's report that some controllers of the standby are not held.

use serde::{Deserialize, Serialize};

use crate::versioned_record;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HoldFault {
    /// The holds cannot be set or renewed.
    Failing,
    /// The primary has more Leases than [`super::HOLDS_MAX`].
    TooMany,
}

/// The stored form of a [`HoldFault`]. It is absent while all holds are in place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HoldFaultRecord {
    pub format: u32,
    pub fault: HoldFault,
}

versioned_record!(HoldFaultRecord, name: "record of a fault of the holds", format: 1);
