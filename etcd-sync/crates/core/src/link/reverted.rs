//! Edits of synchronized keys on the standby while the primary does not respond. Clients may already have moved to the
//! standby, so a repair saves the edited value in the transaction that reverts it, or leaves it in place.
//!
//! The value is stored in `saved/<key>`, and a [`Marker`] in `reverted/<key>`. A marker is valid only while both
//! entries have the same revision, so code that replaces or deletes a saved value can ignore markers.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::codec::unversioned_entry;
use crate::etcd::request::Op;
use crate::link::drift::{content_digest, value_digest};
use crate::link::state::StateKeys;
use crate::scope::profiles::Profiles;

/// The keys that clients edited on the standby while the primary did not respond. Both lists are sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevertedEdits {
    /// Keys whose edit was reverted. `etcd-sync restore --saved` applies it again after the promotion.
    pub saved: Vec<Bytes>,
    /// Keys whose edit is still in place, because it could not be saved.
    pub unsaved: Vec<Bytes>,
}

impl RevertedEdits {
    pub fn is_empty(&self) -> bool {
        self.saved.is_empty() && self.unsaved.is_empty()
    }
}

/// Identifies a saved value as a reverted edit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Marker {
    /// The [`content_digest`] of the value that the repair wrote.
    repaired_digest: String,
}

unversioned_entry!(Marker);

impl Marker {
    /// Whether `value` is still the one that the repair wrote, apart from its status.
    pub fn matches(&self, profiles: &Profiles, value: &[u8]) -> bool {
        // A stored marker may have the digest of the whole value, for an object in CBOR.
        self.repaired_digest == content_digest(profiles, value) || self.repaired_digest == value_digest(value)
    }
}

impl StateKeys {
    /// Prefix of the [`Marker`]s.
    pub fn reverted_prefix(&self) -> Bytes {
        self.reverted_entry(b"")
    }

    /// Where the [`Marker`] of a key is stored.
    pub fn reverted_entry(&self, key: &[u8]) -> Bytes {
        [&self.root[..], b"reverted/", key].concat().into()
    }
}

/// The operations that save `edited`, for the transaction that replaces it with `repaired`.
pub fn save_ops(keys: &StateKeys, profiles: &Profiles, key: &[u8], edited: Bytes, repaired: &[u8]) -> [Op; 2] {
    let marker = Marker { repaired_digest: content_digest(profiles, repaired) };
    let put = |key, value| Op::Put { key, value, lease: 0 };
    [put(keys.saved_entry(key), edited), put(keys.reverted_entry(key), marker.encode())]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn widget(size: u32, status: &str) -> Bytes {
        format!(r#"{{"kind":"Widget","metadata":{{"uid":"u"}},"spec":{{"size":{size}}},"status":"{status}"}}"#).into()
    }

    #[test]
    fn repair_marker_matches_the_value_regardless_of_object_status() {
        let keys = StateKeys::new("default");
        let profiles = Profiles::new(&[], false);
        let marker = |repaired: &[u8]| {
            let [_, Op::Put { value, .. }] = save_ops(&keys, &profiles, b"/a", Bytes::new(), repaired) else {
                panic!("the marker is put")
            };
            Marker::decode(&value).unwrap()
        };
        assert!(marker(&widget(1, "ready")).matches(&profiles, &widget(1, "pending")));
        assert!(!marker(&widget(1, "ready")).matches(&profiles, &widget(2, "ready")));
        assert!(marker(b"plain").matches(&profiles, b"plain") && !marker(b"plain").matches(&profiles, b"other"));
    }
}
