//! The addresses at which the primary was last reached. Silence at any other address proves nothing.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::etcd::cluster_id::ClusterId;
use crate::link::state::BadRecord;

/// The settings with which the last session reached the primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PrimaryAddresses {
    pub format: u32,
    /// The primary's cluster ID.
    pub primary: ClusterId,
    pub endpoints: Vec<String>,
    /// The URL of the primary's API server.
    pub api_server: Option<String>,
    /// The URL of the proxy for these addresses.
    pub proxy: Option<String>,
}

impl PrimaryAddresses {
    pub const FORMAT: u32 = 1;

    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("it has only plain fields").into()
    }

    pub fn decode(value: &[u8]) -> Result<Self, BadRecord> {
        BadRecord::decode("record of the primary's addresses", Self::FORMAT, value)
    }
}
