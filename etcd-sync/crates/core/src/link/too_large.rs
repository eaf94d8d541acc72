//! Values that exceed the request size limit of the standby's etcd. They are recorded in the ledger of edited keys, so
//! that a check can explain why the key is missed.

use serde::{Deserialize, Serialize};

use super::codec::unversioned_entry;

/// Default of etcd's `--max-request-bytes`. The API does not expose the actual setting.
pub const DEFAULT_REQUEST_BYTES: u64 = 1_572_864;

/// Space in a request for the key, the checkpoint and the compares.
const OVERHEAD_BYTES: u64 = 16 * 1024;

/// Ledger entry of a key whose value was refused as too large.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TooLarge {
    pub value_bytes: u64,
}

unversioned_entry!(TooLarge);

impl TooLarge {
    /// Whether `value` is at least as large as the refused one. A smaller value may have been written since.
    pub fn refuses(self, value: &[u8]) -> bool {
        value.len() as u64 >= self.value_bytes
    }
}

/// The reason that reports show for such a key.
pub const REASON: &str = "too large for one request of the standby's etcd";

/// Advice for a refused value of this size. It starts in lower case, to continue a sentence.
pub fn remedy(value_bytes: u64) -> String {
    format!(
        "set --max-request-bytes of the standby's etcd to {} or more (the default is {DEFAULT_REQUEST_BYTES}), then \
         restart the synchronizer; or exclude the key (--rule 'exclude key=KEY')",
        value_bytes + OVERHEAD_BYTES
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_round_trips_and_refuses_values_of_at_least_its_size() {
        let entry = TooLarge { value_bytes: 100_000 };
        assert_eq!(TooLarge::decode(&entry.encode()), Some(entry));
        assert_eq!(TooLarge::decode(b""), None);
        assert!(entry.refuses(&[0; 100_000]) && !entry.refuses(&[0; 99_999]));
        assert!(remedy(100_000).contains("to 116384 or more"));
    }
}
