//! Finds an object's last writer in `metadata.managedFields`.

use crate::stored::{Object, unix_seconds};
use crate::wire::{fields_at_path, number_at, text_at};

/// Tags in an object, ObjectMeta, ManagedFieldsEntry and Time. Source: k8s.io/apimachinery/pkg/apis/meta/v1/generated.proto.
const METADATA: u32 = 1;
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
    Some(all_entries(plain)?.into_iter().filter(|entry| !entry.is_status()).collect())
}

fn all_entries(plain: &[u8]) -> Option<Vec<Entry>> {
    Some(match Object::of(plain)? {
        Object::Protobuf(object) => {
            fields_at_path(object, &[METADATA, MANAGED_FIELDS]).into_iter().map(protobuf_entry).collect()
        }
        Object::Document(object) => {
            object.pointer("/metadata/managedFields")?.as_array()?.iter().map(json_entry).collect()
        }
    })
}

/// The time of the last write to an object apart from its status, in Unix seconds; `None` if the object does not record it.
pub fn last_write_time(plain: &[u8]) -> Option<i64> {
    entries(plain)?.iter().map(|entry| entry.seconds).max().filter(|seconds| *seconds > 0)
}

/// Whether an object records a write of its status, and no other write, since a time in Unix seconds.
///
/// An entry without a time, like that of the scale subresource, can be of any age. The removal of a field renews no
/// entry, so old entries alone prove nothing.
pub fn has_only_status_writes_since(plain: &[u8], seconds: i64) -> bool {
    let (status, others): (Vec<_>, Vec<_>) = all_entries(plain).into_iter().flatten().partition(Entry::is_status);
    status.iter().any(|entry| entry.seconds >= seconds)
        && !others.is_empty()
        && others.iter().all(|entry| (1..seconds).contains(&entry.seconds))
}

#[derive(PartialEq, Eq)]
struct Entry {
    manager: String,
    subresource: String,
    seconds: i64,
}

impl Entry {
    fn is_status(&self) -> bool {
        self.subresource == "status"
    }
}

fn protobuf_entry(entry: &[u8]) -> Entry {
    Entry {
        manager: text_at(entry, &[MANAGER]),
        subresource: text_at(entry, &[SUBRESOURCE]),
        seconds: number_at(entry, &[TIME], SECONDS).map_or(0, u64::cast_signed),
    }
}

fn json_entry(entry: &serde_json::Value) -> Entry {
    let text = |field: &str| entry[field].as_str().unwrap_or_default().to_owned();
    Entry {
        manager: text("manager"),
        subresource: text("subresource"),
        seconds: unix_seconds(&text("time")).unwrap_or(0),
    }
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
