//! Decodes the entries of a ConfigMap. Tags are those of k8s.io/api, `core/v1/generated.proto`.

use std::collections::BTreeMap;

use crate::wire::{fields_at_path, text_at};
use crate::{PROTOBUF, document};

/// The field `data` of a decrypted ConfigMap. Empty if the value cannot be decoded.
pub fn data(plain: &[u8]) -> BTreeMap<String, String> {
    let Some(envelope) = plain.strip_prefix(PROTOBUF) else {
        let mut object = document::parse(plain).unwrap_or_default();
        return object.get_mut("data").and_then(|data| serde_json::from_value(data.take()).ok()).unwrap_or_default();
    };
    fields_at_path(envelope, &[2, 2]).into_iter().map(|entry| (text_at(entry, &[1]), text_at(entry, &[2]))).collect()
}
