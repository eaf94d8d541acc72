//! Compares two values of a key, ignoring the fields that the controllers of a running standby write.

use aws_lc_rs::digest::{Context, SHA256, digest};
use bytes::Bytes;

use crate::named_enum;
use crate::object::encryption::Keyring;
use crate::object::wire::{Field, fields};
use crate::object::{Encoding, Header, Owner, document};
use crate::scope::Scope;
use crate::scope::profiles::Profiles;

/// Field numbers in ObjectMeta. Source: k8s.io/apimachinery/pkg/apis/meta/v1/generated.proto.
const GENERATION: u32 = 7;
const ANNOTATIONS: u32 = 12;
const OWNER_REFERENCES: u32 = 13;
const MANAGED_FIELDS: u32 = 17;

/// Annotations that built-in controllers keep on workloads. Source: pkg/controller/deployment/util, k8s.io/api/apps/v1.
const CONTROLLER_ANNOTATIONS: [&str; 4] = [
    "deployment.kubernetes.io/desired-replicas",
    "deployment.kubernetes.io/max-replicas",
    "deployment.kubernetes.io/revision",
    "deprecated.daemonset.template.generation",
];

/// Field numbers in a Secret. The data of a token Secret includes the CA of its own cluster.
const SECRET_DATA: u32 = 2;
const SECRET_TYPE: u32 = 3;
const TOKEN: &[u8] = b"kubernetes.io/service-account-token";
const TOKEN_CA_KEY: &[u8] = b"ca.crt";
const MAP_ENTRY_KEY: u32 = 1;

named_enum! {
    /// How two values differ.
    Drift::name {
        /// Only the status or other controller-written fields differ. The standby's controllers see different nodes and
        /// pods.
        Status = "status",
        /// The desired state differs.
        Content = "content",
        /// The UIDs differ.
        OtherObject = "other-object",
        /// One of the values cannot be decrypted or compared.
        Unknown = "unknown",
    }
}

impl Drift {
    /// How the values of `key` differ.
    pub fn between(scope: &Scope, keyring: &Keyring, key: &[u8], primary: &Bytes, standby: &Bytes) -> Drift {
        // No controller writes to a plain key, even if its value looks like an object.
        if scope.split(key).is_none() {
            return Drift::Content;
        }
        let profiles = scope.profiles();
        let (Ok(primary), Ok(standby)) = (keyring.decrypt(key, primary), keyring.decrypt(key, standby)) else {
            return Drift::Unknown;
        };
        // A value that is not a Kubernetes object has no status, so every difference counts.
        let (Ok(header), Ok(other)) = (crate::object::header(&primary), crate::object::header(&standby)) else {
            return Drift::Content;
        };
        if header.uid != other.uid {
            return Drift::OtherObject;
        }
        // The standby's garbage collector removes the reference to an absent owner if the object has another owner.
        let is_kept = |owner: &Owner| other.owners.is_empty() || other.owners.iter().any(|kept| kept.uid == owner.uid);
        let ignored_owners: Vec<&str> =
            header.owners.iter().filter(|owner| !is_kept(owner)).map(|owner| &owner.uid[..]).collect();
        match (
            desired_state(profiles, &header, &primary, &ignored_owners),
            desired_state(profiles, &other, &standby, &[]),
        ) {
            (Some(primary), Some(standby)) if primary == standby => Drift::Status,
            (Some(_), Some(_)) => Drift::Content,
            _ => Drift::Unknown,
        }
    }

    pub fn text(self) -> &'static str {
        match self {
            Drift::Status => "differs only in fields that the standby's controllers write (status or certificates)",
            Drift::Content => "changed on the standby, or not applied",
            Drift::OtherObject => "another object of the same name: the UIDs differ",
            Drift::Unknown => "cannot be decrypted or compared",
        }
    }
}

/// Hashes a stored value without its status. An encrypted value is hashed as ciphertext, because a hash of the
/// plaintext would allow guessing attacks.
pub fn content_digest(profiles: &Profiles, value: &[u8]) -> String {
    let mut hash = Context::new(&SHA256);
    match crate::object::header(value).ok().and_then(|header| desired_state(profiles, &header, value, &[])) {
        Some(DesiredState::Protobuf(fields)) => {
            for (path, bytes) in fields {
                hash.update(&path.to_le_bytes());
                hash.update(&(bytes.len() as u64).to_le_bytes());
                hash.update(&bytes);
            }
        }
        Some(DesiredState::Json(object)) => hash.update(object.to_string().as_bytes()),
        None => return value_digest(value),
    }
    hex::encode(hash.finish())
}

/// Hashes a stored value with its status.
pub(crate) fn value_digest(value: &[u8]) -> String {
    hex::encode(digest(&SHA256, value))
}

/// An object without the fields that controllers write.
#[derive(PartialEq, Eq)]
enum DesiredState {
    /// Path and bytes of each remaining field.
    Protobuf(Vec<(u32, Vec<u8>)>),
    Json(serde_json::Value),
}

/// Strips the fields that controllers write, and the owner references whose UIDs are in `ignored_owners`.
fn desired_state(profiles: &Profiles, header: &Header, plain: &[u8], ignored_owners: &[&str]) -> Option<DesiredState> {
    match Encoding::of(plain)? {
        Encoding::Protobuf => desired_state_from_protobuf(profiles, header, plain, ignored_owners),
        Encoding::Json | Encoding::Cbor => desired_state_from_json(profiles, header, plain, ignored_owners),
    }
}

fn desired_state_from_protobuf(
    profiles: &Profiles,
    header: &Header,
    plain: &[u8],
    ignored_owners: &[&str],
) -> Option<DesiredState> {
    const ENVELOPE: usize = 4;
    const RAW: u32 = 2;
    let raw = bytes_field(plain.get(ENVELOPE..)?, RAW)?;
    let own = profiles.own_fields(header).flat_map(|profile| &profile.own_protobuf_fields);
    let own: Vec<&[u32]> = own.map(Vec::as_slice).collect();
    let is_token = header.kind == "Secret"
        && fields(raw).filter_map(Result::ok).any(|(tag, field)| tag == SECRET_TYPE && field.bytes() == Ok(TOKEN));
    let mut remaining = Vec::new();
    for field in fields(raw) {
        match field.ok()? {
            (tag, _) if own.contains(&&[tag][..]) => {}
            (tag, Field::Bytes(message)) if tag != 1 && !subpaths(&own, tag).is_empty() => {
                remaining.push((100 + tag, encode_without(message, &subpaths(&own, tag))?));
            }
            (SECRET_DATA, Field::Bytes(entry))
                if is_token && bytes_field(entry, MAP_ENTRY_KEY) == Some(TOKEN_CA_KEY) => {}
            (1, Field::Bytes(metadata)) => {
                for field in fields(metadata) {
                    let (tag, field) = field.ok()?;
                    let is_ignored = match tag {
                        GENERATION | MANAGED_FIELDS => true,
                        ANNOTATIONS => is_controller_annotation(field),
                        OWNER_REFERENCES => is_ignored_owner(field, ignored_owners),
                        _ => false,
                    };
                    if is_ignored {
                        continue;
                    }
                    remaining.push((tag, bytes(field)));
                }
            }
            // The Deployment controller sets `spec.replicas` (field 1).
            (2, Field::Bytes(spec)) if header.kind == "ReplicaSet" && header.owners.iter().any(is_deployment) => {
                for field in fields(spec) {
                    let (tag, field) = field.ok()?;
                    if tag != 1 {
                        remaining.push((200 + tag, bytes(field)));
                    }
                }
            }
            (tag, field) => remaining.push((100 + tag, bytes(field))),
        }
    }
    // Map entries can be encoded in any order.
    remaining.sort();
    Some(DesiredState::Protobuf(remaining))
}

/// Whether an owner reference has one of these UIDs (its field 4).
fn is_ignored_owner(owner: Field<'_>, ignored_owners: &[&str]) -> bool {
    let uid = owner.bytes().ok().and_then(|owner| bytes_field(owner, 4));
    uid.is_some_and(|uid| ignored_owners.iter().any(|ignored| ignored.as_bytes() == uid))
}

/// The paths that start with field `tag`, without that first element.
fn subpaths<'a>(paths: &[&'a [u32]], tag: u32) -> Vec<&'a [u32]> {
    paths.iter().filter_map(|path| path.strip_prefix(&[tag])).collect()
}

/// Encodes a message without the fields at `paths`. The result is only for comparison, and is not valid protobuf.
fn encode_without(message: &[u8], paths: &[&[u32]]) -> Option<Vec<u8>> {
    let mut remaining = Vec::new();
    for field in fields(message) {
        let (tag, field) = field.ok()?;
        let nested_paths = subpaths(paths, tag);
        let content = match field {
            _ if nested_paths.iter().any(|rest| rest.is_empty()) => continue,
            Field::Bytes(message) if !nested_paths.is_empty() => encode_without(message, &nested_paths)?,
            _ => bytes(field),
        };
        remaining.extend(tag.to_le_bytes());
        remaining.extend(content.len().to_le_bytes());
        remaining.extend(content);
    }
    Some(remaining)
}

fn bytes_field(message: &[u8], number: u32) -> Option<&[u8]> {
    fields(message).filter_map(Result::ok).find(|(tag, _)| *tag == number).and_then(|(_, field)| field.bytes().ok())
}

fn is_deployment(owner: &Owner) -> bool {
    owner.kind == "Deployment"
}

fn is_controller_annotation(entry: Field<'_>) -> bool {
    let key = entry.bytes().ok().and_then(|entry| bytes_field(entry, MAP_ENTRY_KEY));
    key.is_some_and(|key| CONTROLLER_ANNOTATIONS.iter().any(|known| known.as_bytes() == key))
}

fn bytes(field: Field<'_>) -> Vec<u8> {
    match field {
        Field::Bytes(bytes) => bytes.to_vec(),
        Field::Number(number) => number.to_le_bytes().to_vec(),
        Field::Fixed => Vec::new(),
    }
}

fn desired_state_from_json(
    profiles: &Profiles,
    header: &Header,
    plain: &[u8],
    ignored_owners: &[&str],
) -> Option<DesiredState> {
    let mut object = document::parse(plain)?;
    object.as_object_mut()?.remove("status");
    if let Some(metadata) = object.get_mut("metadata").and_then(serde_json::Value::as_object_mut) {
        metadata.retain(|field, _| !matches!(field.as_str(), "generation" | "managedFields"));
        if let Some(owners) = metadata.get_mut("ownerReferences").and_then(serde_json::Value::as_array_mut) {
            owners.retain(|owner| !owner["uid"].as_str().is_some_and(|uid| ignored_owners.contains(&uid)));
        }
    }
    for pointer in profiles.own_fields(header).flat_map(|profile| &profile.own_fields) {
        let path: Vec<String> =
            pointer.split('/').skip(1).map(|name| name.replace("~1", "/").replace("~0", "~")).collect();
        remove(&mut object, &path);
    }
    Some(DesiredState::Json(object))
}

/// Removes the field at `path` and any parent that becomes empty, because one cluster may not have written the parent
/// yet.
fn remove(value: &mut serde_json::Value, path: &[String]) {
    match (value, path) {
        (serde_json::Value::Array(items), [first, rest @ ..]) => {
            let is_named = |index: usize| first == "*" || *first == index.to_string();
            items.iter_mut().enumerate().filter(|(index, _)| is_named(*index)).for_each(|(_, item)| remove(item, rest));
        }
        (serde_json::Value::Object(fields), [first, rest @ ..]) => {
            let Some(field) = fields.get_mut(first) else { return };
            remove(field, rest);
            if rest.is_empty() || field.as_object().is_some_and(serde_json::Map::is_empty) {
                fields.remove(first);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drift_between(primary: &Bytes, standby: &Bytes) -> Drift {
        let scope = Scope::new(&Default::default()).unwrap();
        Drift::between(&scope, &Keyring::none(), b"/registry/acme.io/widgets/apps/a", primary, standby)
    }

    fn drift(primary: &str, standby: &str) -> Drift {
        drift_between(&primary.to_owned().into(), &standby.to_owned().into())
    }

    fn widget(uid: &str, size: u32, status: &str) -> String {
        format!(
            r#"{{"apiVersion":"acme.io/v1","kind":"Widget","metadata":{{"name":"a","uid":"{uid}","generation":{size}}},"spec":{{"size":{size}}},"status":"{status}"}}"#
        )
    }

    #[test]
    fn json_drift_is_classified_as_status_content_or_other_object() {
        assert_eq!(drift(&widget("u", 1, "ready"), &widget("u", 1, "pending")), Drift::Status);
        assert_eq!(drift(&widget("u", 1, "ready"), &widget("u", 2, "ready")), Drift::Content);
        assert_eq!(drift(&widget("u", 1, "ready"), &widget("v", 1, "ready")), Drift::OtherObject);
        assert_eq!(drift(&widget("u", 1, "ready"), "rubbish"), Drift::Content);
    }

    #[test]
    fn owner_reference_removed_by_garbage_collector_is_status_drift() {
        let owned = |owners: &[&str]| {
            let owners: Vec<String> = owners.iter().map(|uid| format!(r#"{{"uid":"{uid}"}}"#)).collect();
            let owners = owners.join(",");
            format!(
                r#"{{"apiVersion":"acme.io/v1","kind":"Widget","metadata":{{"name":"a","uid":"u","ownerReferences":[{owners}]}}}}"#
            )
        };
        assert_eq!(drift(&owned(&["here", "there"]), &owned(&["here"])), Drift::Status);
        assert_eq!(drift(&owned(&["here", "there"]), &owned(&[])), Drift::Content);
        assert_eq!(drift(&owned(&["here"]), &owned(&["here", "new"])), Drift::Content);
    }

    fn message(fields: &[(u8, &[u8])]) -> Vec<u8> {
        fields.iter().flat_map(|(tag, bytes)| [&[tag << 3 | 2, bytes.len() as u8], *bytes].concat()).collect()
    }

    fn protobuf(kind: &[u8], spec: &[u8], third: &[u8], annotation: &[u8]) -> Bytes {
        let annotation = message(&[(1, annotation), (2, b"1")]);
        let metadata = message(&[(1, b"a"), (5, b"uid"), (12, &annotation)]);
        let raw = message(&[(1, &metadata), (2, spec), (3, third)]);
        let type_meta = message(&[(1, b"apps/v1"), (2, kind)]);
        [b"k8s\0".to_vec(), message(&[(1, &type_meta), (2, &raw)])].concat().into()
    }

    #[test]
    fn protobuf_status_field_depends_on_the_kind() {
        let one = protobuf(b"Deployment", b"spec", b"ready", b"deployment.kubernetes.io/revision");
        assert_eq!(
            drift_between(&one, &protobuf(b"Deployment", b"spec", b"pending", b"deployment.kubernetes.io/revision")),
            Drift::Status
        );
        assert_eq!(
            drift_between(&one, &protobuf(b"Deployment", b"spek", b"ready", b"deployment.kubernetes.io/revision")),
            Drift::Content
        );
        assert_eq!(drift_between(&one, &protobuf(b"Deployment", b"spec", b"ready", b"mine")), Drift::Content);
        // The third field of a Secret is its type.
        let secret = protobuf(b"Secret", b"data", b"Opaque", b"mine");
        assert_eq!(drift_between(&secret, &protobuf(b"Secret", b"data", b"other", b"mine")), Drift::Content);
    }

    #[test]
    fn injected_ca_certificates_are_status_drift() {
        let webhook = |ca: &[u8], service: &[u8]| {
            let client = message(&[(1, service), (2, ca)]);
            protobuf(b"ValidatingWebhookConfiguration", &message(&[(1, b"hook"), (2, &client)]), b"", b"mine")
        };
        assert_eq!(drift_between(&webhook(b"one", b"svc"), &webhook(b"other", b"svc")), Drift::Status);
        assert_eq!(drift_between(&webhook(b"one", b"svc"), &webhook(b"one", b"elsewhere")), Drift::Content);
        let token = |ca: &[u8], kind: &[u8]| protobuf(b"Secret", &message(&[(1, b"ca.crt"), (2, ca)]), kind, b"mine");
        assert_eq!(drift_between(&token(b"one", TOKEN), &token(b"other", TOKEN)), Drift::Status);
        assert_eq!(drift_between(&token(b"one", b"Opaque"), &token(b"other", b"Opaque")), Drift::Content);
        let service = |ca: &str, group: &str| {
            Bytes::from(format!(
                r#"{{"apiVersion":"apiregistration.k8s.io/v1","kind":"APIService","metadata":{{"name":"a","uid":"u"}},"spec":{{"caBundle":"{ca}","group":"{group}"}}}}"#
            ))
        };
        assert_eq!(drift_between(&service("one", "g"), &service("other", "g")), Drift::Status);
        assert_eq!(drift_between(&service("one", "g"), &service("one", "h")), Drift::Content);
    }
}
