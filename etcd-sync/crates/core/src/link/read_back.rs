//! The result of listing all copied objects through the standby's API server.

use std::collections::BTreeSet;

use common_text::UnixMs;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReadBack {
    /// Time of the last check.
    pub at_ms: UnixMs,
    /// Number of objects that the API server returned.
    pub objects: u64,
    pub unreadable: Vec<Unreadable>,
    /// The encryption keys of the checked values. A new key triggers a full check.
    pub keys: BTreeSet<String>,
    /// The error that prevented the check, for display.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_asked: Option<String>,
    /// The addresses of the API servers that have read all encrypted resources. Empty if the standby has one server.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub passed_servers: BTreeSet<String>,
    /// The addresses of the API servers that could not be asked.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unasked_servers: BTreeSet<String>,
}

/// A kind that the standby's API server cannot read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unreadable {
    /// The kubectl name, such as `secrets` or `widgets.example.com`.
    pub resource: String,
    /// The API server's error message.
    pub why: String,
    /// The addresses of the API servers that have failed. Empty if only the configured address has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub servers: Vec<String>,
}

impl ReadBack {
    /// Whether the check passed for all these encryption keys.
    pub fn has_passed(&self, keys: &BTreeSet<String>) -> bool {
        self.unreadable.is_empty() && self.not_asked.is_none() && keys.is_subset(&self.keys)
    }
}
