//! The witness: the last applied change, stored in the checkpoint to recognize the primary's history.

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use crate::etcd::kv::KeyValue;
use crate::revision::PrimaryRevision;

/// One change of the primary. A restored primary may have the same cluster ID and a revision beyond the checkpoint, but
/// it does not have the same change at the same revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    /// Only UTF-8 keys of at most [`Witness::KEY_BYTES_MAX`] bytes can be witnesses.
    pub key: String,
    pub revision: PrimaryRevision,
    pub deleted: bool,
    /// No other change in scope lies between this one and the checkpoint.
    pub last: bool,
    /// [`content_hash`] of the new value, or `None` for a deletion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash: Option<String>,
}

impl Witness {
    /// Every transaction contains the checkpoint, so the key must be short.
    pub const KEY_BYTES_MAX: usize = 300;

    /// Returns `None` if the key is too long or not UTF-8. `value` is `None` for a deletion.
    pub fn new(key: &[u8], revision: PrimaryRevision, value: Option<&[u8]>, last: bool) -> Option<Self> {
        let key = witness_key(key)?;
        Some(Witness { key, revision, deleted: value.is_none(), last, hash: value.map(content_hash) })
    }

    /// Whether the primary's history contains this change. `at` is the key's state at the witness's revision. `before`
    /// is its state one revision earlier, and is needed only to verify a deletion.
    pub fn recognizes(&self, at: Option<&KeyValue>, before: Option<&KeyValue>) -> bool {
        match at {
            // This also covers a put that attached a lease, which is applied as a deletion.
            Some(kv) => {
                let same_value = self.hash.as_ref().is_none_or(|hash| *hash == content_hash(&kv.value));
                PrimaryRevision(kv.mod_revision) == self.revision && same_value
            }
            // A deletion requires that the key existed one revision earlier.
            None => self.deleted && before.is_some(),
        }
    }
}

/// The key as text, or `None` if it is too long or not UTF-8.
pub(super) fn witness_key(key: &[u8]) -> Option<String> {
    let key = str::from_utf8(key).ok().filter(|key| key.len() <= Witness::KEY_BYTES_MAX)?;
    Some(key.into())
}

/// Half of a value's SHA-256, in hexadecimal. It leaks nothing, because it is stored in the same etcd as the value.
pub fn content_hash(value: &[u8]) -> String {
    let half = digest(&SHA256, value).as_ref()[..16].iter().fold(0, |half, &byte| half << 8 | u128::from(byte));
    format!("{half:032x}")
}
