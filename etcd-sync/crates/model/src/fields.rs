//! Reads single fields of a stored object, in any encoding.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::wire::{Field, fields};
use etcd_sync_core::object::{Encoding, document};
use jiff::Timestamp;
use serde_json::Value;

/// The magic bytes before the envelope `runtime.Unknown`, and its field with the object.
pub(crate) const MAGIC_BYTES: usize = 4;
pub(crate) const RAW: u32 = 2;

/// A field, by its JSON pointer and its protobuf tags. The tags are those of k8s.io/api v0.36.3.
#[derive(Clone, Copy, Debug)]
pub struct Path(pub &'static str, pub &'static [u32]);

pub const ANNOTATIONS: Path = Path("/metadata/annotations", &[1, 12]);
pub const RECLAIM_POLICY: Path = Path("/spec/persistentVolumeReclaimPolicy", &[2, 5]);

/// The subjects of a RoleBinding or a ClusterRoleBinding, and the fields of one.
pub(crate) const SUBJECTS: Path = Path("/subjects", &[2]);
pub(crate) const SUBJECT_KIND: Path = Path("/kind", &[1]);
pub(crate) const SUBJECT_NAME: Path = Path("/name", &[3]);
pub(crate) const SUBJECT_NAMESPACE: Path = Path("/namespace", &[4]);

/// The webhooks of a validating or a mutating configuration, and the fields of one.
pub const WEBHOOKS: Path = Path("/webhooks", &[2]);
pub const FAILURE_POLICY: Path = Path("/failurePolicy", &[4]);
pub const SERVICE_NAMESPACE: Path = Path("/clientConfig/service/namespace", &[2, 1, 1]);
pub const SERVICE_NAME: Path = Path("/clientConfig/service/name", &[2, 1, 2]);

/// A decrypted object, or a part of one.
#[derive(Clone, PartialEq, Eq)]
pub enum Fields {
    /// A protobuf message or string.
    Bytes(Bytes),
    /// A protobuf number or boolean.
    Number(u64),
    Json(Value),
}

impl Fields {
    /// Returns `None` if the value cannot be decrypted or decoded.
    pub fn of(keyring: &Keyring, kv: &KeyValue) -> Option<Fields> {
        Fields::of_plain(&keyring.decrypt(&kv.key, &kv.value).ok()?)
    }

    /// Like [`Fields::of`], for a decrypted value.
    pub fn of_plain(plain: &Bytes) -> Option<Fields> {
        match Encoding::of(plain)? {
            Encoding::Protobuf => Fields::Bytes(plain.slice(MAGIC_BYTES..)).all(Path("", &[RAW])).pop(),
            Encoding::Json | Encoding::Cbor => document::parse(plain).map(Fields::Json),
        }
    }

    /// Like [`Fields::of_plain`], but `None` if the protobuf of the object or of its `spec` is malformed, so that an
    /// unreadable field does not count as absent. Subjects and webhooks have the tag of `spec`.
    pub(crate) fn of_well_formed(plain: &[u8]) -> Option<Fields> {
        let is_message = |one: &Fields| matches!(one, Fields::Bytes(bytes) if fields(bytes).all(|field| field.is_ok()));
        Fields::of_plain(&Bytes::copy_from_slice(plain)).filter(|object| {
            matches!(object, Fields::Json(_)) || (is_message(object) && object.with_tag(2).iter().all(is_message))
        })
    }

    /// The value of a field, or the elements of a list. An empty string counts as absent.
    pub fn all(&self, path: Path) -> Vec<Fields> {
        let mut found = self.all_with_empty(path);
        found.retain(|one| !matches!(one, Fields::Bytes(bytes) if bytes.is_empty()));
        found
    }

    /// Like [`Fields::all`], but keeps the empty strings of a list, such as the name of the core API group.
    pub fn all_with_empty(&self, Path(pointer, tags): Path) -> Vec<Fields> {
        let Fields::Json(object) = self else {
            let descend = |found: Vec<Fields>, tag: &u32| found.iter().flat_map(|one| one.with_tag(*tag)).collect();
            return tags.iter().fold(vec![self.clone()], descend);
        };
        match object.pointer(pointer) {
            Some(Value::Array(elements)) => elements.iter().cloned().map(Fields::Json).collect(),
            Some(value) if !value.is_null() && value != "" => vec![Fields::Json(value.clone())],
            _ => Vec::new(),
        }
    }

    /// A string field. Empty if it is absent.
    pub fn text(&self, path: Path) -> String {
        self.all(path).last().map(Fields::to_text).unwrap_or_default()
    }

    /// A list of strings, including empty ones.
    pub fn texts(&self, path: Path) -> Vec<String> {
        self.all_with_empty(path).iter().map(Fields::to_text).collect()
    }

    /// A number, or a boolean as 0 or 1.
    pub fn number(&self, path: Path) -> Option<u64> {
        match self.all(path).pop()? {
            Fields::Number(number) => Some(number),
            Fields::Json(value) => value.as_u64().or(value.as_bool().map(u64::from)),
            Fields::Bytes(_) => None,
        }
    }

    /// A timestamp, in Unix seconds.
    pub fn time(&self, path: Path) -> Option<u64> {
        match self.all(path).pop()? {
            Fields::Json(value) => value.as_str()?.parse::<Timestamp>().ok()?.as_second().try_into().ok(),
            message => message.number(Path("", &[1])),
        }
    }

    /// An entry of a map of strings.
    pub fn entry(&self, map: Path, key: &str) -> Option<String> {
        self.entries(map).into_iter().find_map(|(found, value)| (found == key).then_some(value))
    }

    /// All entries of a map of strings.
    pub fn entries(&self, map: Path) -> Vec<(String, String)> {
        let of_field = |found: &Fields| match found {
            Fields::Json(map) => {
                let entries = map.as_object().into_iter().flatten();
                entries.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect()
            }
            entry => vec![(entry.text(Path("", &[1])), entry.text(Path("", &[2])))],
        };
        self.all(map).iter().flat_map(of_field).collect()
    }

    pub fn to_text(&self) -> String {
        match self {
            Fields::Bytes(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            Fields::Json(Value::String(text)) => text.clone(),
            Fields::Number(_) | Fields::Json(_) => String::new(),
        }
    }

    fn with_tag(&self, wanted: u32) -> Vec<Fields> {
        let Fields::Bytes(message) = self else { return Vec::new() };
        let found = fields(message).map_while(Result::ok).filter(|(tag, _)| *tag == wanted);
        let decode = |(_, field)| match field {
            Field::Fixed => None,
            Field::Bytes(bytes) => Some(Fields::Bytes(message.slice_ref(bytes))),
            Field::Number(number) => Some(Fields::Number(number)),
        };
        found.filter_map(decode).collect()
    }
}
