//! Builds the few Kubernetes objects that etcd-sync creates itself: holds, gates and the pod block.

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use common_text::UnixMs;

use crate::etcd::kv::KeyValue;
use crate::object::encryption::Keyring;

/// Encrypts a new object like `sample`, a value of the same resource that the API server has written. Without a sample,
/// the object stays plain. Returns `None` if the API server might be unable to read the result.
pub(super) fn encrypt(
    keyring: &Keyring,
    (resource, group): (&str, &str),
    sample: Option<&KeyValue>,
    key: &[u8],
    plain: Bytes,
) -> Option<Bytes> {
    match sample {
        Some(sample) => keyring.encrypt_like((&sample.key, &sample.value), key, &plain),
        None => Some(plain).filter(|plain| keyring.check_entry(resource, group, key, plain).is_ok()),
    }
}

/// A UID in the form of a UUID, from a hash of the key and the time.
pub(super) fn new_uid(key: &[u8], now_ms: UnixMs) -> String {
    let hash = digest(&SHA256, &[key, &now_ms.get().to_be_bytes()].concat());
    let hex = hex::encode(&hash.as_ref()[..16]);
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}
