//! Finds an object's last writer in `metadata.managedFields`.

use std::time::UNIX_EPOCH;

use crate::wire::{Field, fields};
use crate::{Encoding, document};

/// Tags in ObjectMeta, ManagedFieldsEntry and Time. Source: k8s.io/apimachinery/pkg/apis/meta/v1/generated.proto.
const MANAGED_FIELDS: u32 = 17;
const MANAGER: u32 = 1;
const TIME: u32 = 4;
const SUBRESOURCE: u32 = 8;
const SECONDS: u32 = 1;

/// The field manager that last wrote a decrypted object, ignoring status updates. Returns `None` if none is recorded.
pub fn last_manager(plain: &[u8]) -> Option<String> {
    // Among entries with the same timestamp, the last wins.
    let last = entries(plain)?.into_iter().max_by_key(|entry| entry.seconds)?;
    Some(last.manager).filter(|manager| !manager.is_empty())
}

/// The field managers of a decrypted object, without those that have written only its status.
pub fn all_managers(plain: &[u8]) -> Vec<String> {
    entries(plain).unwrap_or_default().into_iter().map(|entry| entry.manager).collect()
}

/// The field manager that changed an object from `before` to `after`, apart from its status. `None` unless exactly one manager has a
/// new or renewed entry.
///
/// The entry with the newest time does not identify the writer: an entry of the scale subresource has no time, and a
/// direct write to etcd changes no entry.
pub fn changing_manager(before: &[u8], after: &[u8]) -> Option<String> {
    let before = entries(before).unwrap_or_default();
    let mut changed = entries(after)?.into_iter().filter(|entry| !before.contains(entry)).map(|entry| entry.manager);
    let manager = changed.next().filter(|manager| !manager.is_empty())?;
    changed.all(|other| other == manager).then_some(manager)
}

/// The entries of an object, without those of its status.
fn entries(plain: &[u8]) -> Option<Vec<Entry>> {
    let mut entries = match Encoding::of(plain)? {
        Encoding::Protobuf => protobuf(plain)?,
        Encoding::Json | Encoding::Cbor => json(&document::as_json(plain)?)?,
    };
    entries.retain(|entry| entry.subresource != "status");
    Some(entries)
}

/// The time of the last write to an object apart from its status, in Unix seconds; `None` if the object does not record it.
pub fn last_write_time(plain: &[u8]) -> Option<i64> {
    entries(plain)?.iter().map(|entry| entry.seconds).max().filter(|seconds| *seconds > 0)
}

#[derive(Default, PartialEq, Eq)]
struct Entry {
    manager: String,
    subresource: String,
    seconds: i64,
}

fn protobuf(plain: &[u8]) -> Option<Vec<Entry>> {
    const ENVELOPE: usize = 4;
    const RAW: u32 = 2;
    const METADATA: u32 = 1;
    let inner = |message, wanted| {
        let found = fields(message).filter_map(Result::ok).find(|(tag, _)| *tag == wanted);
        found.and_then(|(_, field): (u32, Field<'_>)| field.bytes().ok())
    };
    let metadata = inner(inner(plain.get(ENVELOPE..)?, RAW)?, METADATA)?;
    let entries = fields(metadata).filter_map(Result::ok).filter(|(tag, _)| *tag == MANAGED_FIELDS);
    Some(entries.filter_map(|(_, entry)| entry_of(entry.bytes().ok()?)).collect())
}

fn entry_of(message: &[u8]) -> Option<Entry> {
    let mut entry = Entry::default();
    for field in fields(message) {
        match field.ok()? {
            (MANAGER, text) => entry.manager = text.text().ok()?,
            (SUBRESOURCE, text) => entry.subresource = text.text().ok()?,
            (TIME, time) => {
                let seconds = fields(time.bytes().ok()?).filter_map(Result::ok).find(|(tag, _)| *tag == SECONDS);
                entry.seconds = seconds.and_then(|(_, seconds)| seconds.number().ok()).map_or(0, u64::cast_signed);
            }
            _ => {}
        }
    }
    Some(entry)
}

fn json(plain: &[u8]) -> Option<Vec<Entry>> {
    let object: serde_json::Value = serde_json::from_slice(plain).ok()?;
    let text = |entry: &serde_json::Value, field: &str| entry[field].as_str().unwrap_or_default().to_owned();
    let seconds = |entry: &serde_json::Value| {
        let time = humantime::parse_rfc3339(&text(entry, "time")).ok()?;
        i64::try_from(time.duration_since(UNIX_EPOCH).ok()?.as_secs()).ok()
    };
    let entries = object.pointer("/metadata/managedFields")?.as_array()?;
    let entry = |entry| Entry {
        manager: text(entry, "manager"),
        subresource: text(entry, "subresource"),
        seconds: seconds(entry).unwrap_or(0),
    };
    Some(entries.iter().map(entry).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_manager_ignores_status_updates() {
        let entry = |manager: &str, time: &str, subresource: &str| {
            format!(r#"{{"manager":"{manager}","operation":"Update","time":"{time}","subresource":"{subresource}"}}"#)
        };
        let object = |entries: &[String]| {
            format!(r#"{{"kind":"Widget","metadata":{{"name":"a","managedFields":[{}]}}}}"#, entries.join(","))
        };
        let first = entry("kubectl-edit", "2026-01-02T03:04:05Z", "");
        let later = entry("relabeler", "2026-01-02T03:05:05Z", "");
        let status = entry("operator", "2026-01-02T03:06:05Z", "status");
        let all = object(&[first.clone(), later, status.clone()]);
        assert_eq!(last_manager(all.as_bytes()).as_deref(), Some("relabeler"));
        assert_eq!(last_manager(object(&[status]).as_bytes()), None);
        assert_eq!(last_manager(object(&[]).as_bytes()), None);
        assert_eq!(last_manager(b"rubbish"), None);
    }

    #[test]
    fn writer_is_the_manager_whose_managed_fields_entry_changed() {
        const CREATE: &str = r#"{"manager":"kubectl-create","time":"2026-01-02T03:04:05Z"}"#;
        const RENEWED: &str = r#"{"manager":"kubectl-create","time":"2026-01-02T03:09:05Z"}"#;
        const SCALE: &str = r#"{"manager":"kube-controller-manager","subresource":"scale"}"#;
        const STATUS: &str = r#"{"manager":"operator","subresource":"status","time":"2026-01-02T03:09:05Z"}"#;
        let object = |entries: &[&str]| format!(r#"{{"metadata":{{"managedFields":[{}]}}}}"#, entries.join(","));
        for (before, after, expected) in [
            (&[CREATE][..], &[SCALE, CREATE, STATUS][..], Some("kube-controller-manager")),
            (&[CREATE], &[RENEWED], Some("kubectl-create")),
            (&[CREATE], &[CREATE, STATUS], None),
            (&[SCALE, CREATE], &[SCALE, CREATE], None),
            (&[CREATE], &[SCALE, RENEWED], None),
        ] {
            let found = changing_manager(object(before).as_bytes(), object(after).as_bytes());
            assert_eq!(found.as_deref(), expected, "{before:?} to {after:?}");
        }
    }

    #[test]
    fn last_manager_is_decoded_from_protobuf() {
        let message = |fields: &[(u8, &[u8])]| -> Vec<u8> {
            fields.iter().flat_map(|(tag, bytes)| [&[tag << 3 | 2, bytes.len() as u8], *bytes].concat()).collect()
        };
        let entry = |manager: &[u8], seconds: u8| message(&[(1, manager), (4, &[8, seconds])]);
        // Tag 17 takes two bytes.
        let managed = |entry: &[u8]| [&[0x8a, 0x01, entry.len() as u8], entry].concat();
        let metadata = [message(&[(1, b"a")]), managed(&entry(b"later", 9)), managed(&entry(b"first", 3))].concat();
        let plaintext = [b"k8s\0".to_vec(), message(&[(2, &message(&[(1, &metadata)]))])].concat();
        assert_eq!(last_manager(&plaintext).as_deref(), Some("later"));
    }
}
