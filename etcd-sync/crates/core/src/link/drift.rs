//! Compares two values of a key, ignoring the fields that the controllers of a running standby write.

use aws_lc_rs::digest::{Context, SHA256, digest};
use bytes::Bytes;
use common_decode::path::{Step, protobuf_path};

use crate::named_enum;
use crate::object::encryption::Keyring;
use crate::object::{Encoding, Header, Owner, document};
use crate::scope::Scope;
use crate::scope::own_fields::{bytes_field, pointer_names, remaining_fields, remove_from_json};
use crate::scope::profiles::Profiles;

/// Field numbers in an object, and in the spec of a ReplicaSet.
const METADATA: u32 = 1;
const SPEC: u32 = 2;
const REPLICAS: u32 = 1;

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
const TOKEN_CA_KEY: &str = "ca.crt";

/// Field numbers in a ClusterRole. With an aggregation rule, each cluster's controller fills the rules from its own roles.
/// Source: pkg/controller/clusterroleaggregation.
const RULES: u32 = 2;
const AGGREGATION_RULE: u32 = 3;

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
    let pointers: Vec<Vec<String>> = own_pointers(profiles, header).collect();
    let mut own: Vec<Vec<Step<'_>>> = controller_fields(header, raw);
    own.extend(pointers.iter().filter_map(|names| protobuf_path(&header.api_version, &header.kind, names)));
    for numbers in profiles.own_fields(header).flat_map(|profile| &profile.own_protobuf_fields) {
        own.push(numbers.iter().map(|number| Step::Items(*number, None)).collect());
    }

    // Stored digests depend on which messages are listed field by field, and on the offsets of their numbers.
    let mut listed = vec![(METADATA, 0)];
    if is_scaled_by_deployment(header) {
        listed.push((SPEC, 200));
    }
    let mut remaining = Vec::new();
    for (number, offset) in listed {
        let paths = own.iter().filter_map(|path| path.split_first());
        let paths: Vec<&[Step<'_>]> = paths.filter(|(step, _)| step.number() == number).map(|(_, rest)| rest).collect();
        if paths.iter().all(|path| !path.is_empty()) {
            let fields = remaining_fields(bytes_field(raw, number).unwrap_or_default(), &paths)?;
            remaining.extend(fields.into_iter().map(|(tag, content)| (offset + tag, content)));
        }
        own.push(vec![Step::Field(number)]);
    }
    let paths: Vec<&[Step<'_>]> = own.iter().map(Vec::as_slice).collect();
    remaining.extend(remaining_fields(raw, &paths)?.into_iter().map(|(tag, content)| (100 + tag, content)));
    remaining.retain(|(tag, content)| *tag != OWNER_REFERENCES || !is_ignored_owner(content, ignored_owners));
    // Map entries can be encoded in any order.
    remaining.sort();
    Some(DesiredState::Protobuf(remaining))
}

/// The paths of the fields that Kubernetes' own controllers write in this object, apart from those in the profiles.
fn controller_fields(header: &Header, raw: &[u8]) -> Vec<Vec<Step<'static>>> {
    let annotations = CONTROLLER_ANNOTATIONS.map(|name| Step::Entry(ANNOTATIONS, name));
    let in_metadata = [Step::Field(GENERATION), Step::Field(MANAGED_FIELDS)].into_iter().chain(annotations);
    let mut paths: Vec<_> = in_metadata.map(|step| vec![Step::Field(METADATA), step]).collect();
    if header.kind == "Secret" && bytes_field(raw, SECRET_TYPE) == Some(TOKEN) {
        paths.push(vec![Step::Entry(SECRET_DATA, TOKEN_CA_KEY)]);
    }
    if is_scaled_by_deployment(header) {
        paths.push(vec![Step::Field(SPEC), Step::Field(REPLICAS)]);
    }
    if is_cluster_role(header) && bytes_field(raw, AGGREGATION_RULE).is_some() {
        paths.push(vec![Step::Field(RULES)]);
    }
    paths
}

/// The names in each pointer that a profile lists for the object's kind.
fn own_pointers<'a>(profiles: &'a Profiles, header: &'a Header) -> impl Iterator<Item = Vec<String>> {
    profiles.own_fields(header).flat_map(|profile| &profile.own_fields).map(|pointer| pointer_names(pointer))
}

/// Whether an owner reference has one of these UIDs (its field 4).
fn is_ignored_owner(owner: &[u8], ignored_owners: &[&str]) -> bool {
    bytes_field(owner, 4).is_some_and(|uid| ignored_owners.iter().any(|ignored| ignored.as_bytes() == uid))
}

fn is_scaled_by_deployment(header: &Header) -> bool {
    header.kind == "ReplicaSet" && header.owners.iter().any(|owner| owner.kind == "Deployment")
}

fn is_cluster_role(header: &Header) -> bool {
    header.kind == "ClusterRole" && header.api_version.starts_with("rbac.authorization.k8s.io/")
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
    if is_cluster_role(header) && object["aggregationRule"].is_object() {
        object.as_object_mut()?.remove("rules");
    }
    for names in own_pointers(profiles, header) {
        remove_from_json(&mut object, &names);
    }
    Some(DesiredState::Json(object))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::{ScopeConfig, profile};

    fn drift_between(primary: &Bytes, standby: &Bytes) -> Drift {
        drift_with_profiles("", primary, standby)
    }

    fn drift_with_profiles(profiles: &str, primary: &Bytes, standby: &Bytes) -> Drift {
        let config = ScopeConfig { profiles: profile::parse(profiles).unwrap(), ..ScopeConfig::default() };
        let scope = Scope::new(&config).unwrap();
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

    /// An object with these fields after its metadata.
    fn stored(api_version: &str, kind: &str, annotations: &[(&str, &str)], fields: &[(u8, &[u8])]) -> Bytes {
        let mut metadata = message(&[(1, b"a"), (5, b"uid")]);
        for (name, value) in annotations {
            metadata.extend(message(&[(12, &message(&[(1, name.as_bytes()), (2, value.as_bytes())]))]));
        }
        let raw = [message(&[(1, &metadata)]), message(fields)].concat();
        let type_meta = message(&[(1, api_version.as_bytes()), (2, kind.as_bytes())]);
        [b"k8s\0".to_vec(), message(&[(1, &type_meta), (2, &raw)])].concat().into()
    }

    #[test]
    fn rules_are_the_clusters_own_only_in_an_aggregated_role() {
        let role = |fields: &[(u8, &[u8])]| stored("rbac.authorization.k8s.io/v1", "ClusterRole", &[], fields);
        let aggregated = role(&[(2, b"get"), (3, b"selector")]);
        assert_eq!(drift_between(&aggregated, &role(&[(2, b"get"), (2, b"list"), (3, b"selector")])), Drift::Status);
        assert_eq!(drift_between(&aggregated, &role(&[(3, b"selector")])), Drift::Status);
        assert_eq!(drift_between(&aggregated, &role(&[(2, b"get"), (3, b"other")])), Drift::Content);
        assert_eq!(drift_between(&aggregated, &role(&[(2, b"get")])), Drift::Content);
        assert_eq!(drift_between(&role(&[(2, b"get")]), &role(&[(2, b"list")])), Drift::Content);

        let json = |verb: &str, aggregation: &str| {
            format!(
                r#"{{"apiVersion":"rbac.authorization.k8s.io/v1","kind":"ClusterRole","metadata":{{"uid":"u"}},"rules":[{{"verbs":["{verb}"]}}],"aggregationRule":{aggregation}}}"#
            )
        };
        assert_eq!(drift(&json("get", "{}"), &json("list", "{}")), Drift::Status);
        assert_eq!(drift(&json("get", "null"), &json("list", "null")), Drift::Content);
    }

    #[test]
    fn ranchers_public_endpoints_are_the_clusters_own() {
        const NAME: &str = "field.cattle.io/publicEndpoints";
        for (api_version, kind) in [("v1", "Service"), ("apps/v1", "Deployment"), ("networking.k8s.io/v1", "Ingress")] {
            let annotated = |annotations: &[(&str, &str)]| stored(api_version, kind, annotations, &[]);
            let primary = annotated(&[(NAME, "a")]);
            assert_eq!(drift_between(&primary, &annotated(&[(NAME, "b")])), Drift::Status, "{kind}");
            assert_eq!(drift_between(&primary, &annotated(&[])), Drift::Status, "{kind}");
            assert_eq!(drift_between(&primary, &annotated(&[(NAME, "b"), ("mine", "")])), Drift::Content, "{kind}");
        }
    }

    #[test]
    fn own_fields_apply_to_protobuf_objects() {
        let service = |first: &[u8], second: &[u8]| {
            let spec = message(&[(1, &message(&[(1, first)])), (1, &message(&[(1, second)]))]);
            stored("v1", "Service", &[], &[(2, &spec)])
        };
        let map = |key: &[u8]| stored("v1", "ConfigMap", &[], &[(2, &message(&[(1, key), (2, b"x")]))]);
        let empty_map = stored("v1", "ConfigMap", &[], &[]);
        let route = |site| stored("route.openshift.io/v1", "Route", &[("site", site)], &[]);
        let budget = |spec: &[u8]| stored("policy/v1", "PodDisruptionBudget", &[], &[(2, spec)]);
        let with_selector = budget(&message(&[(2, &message(&[(1, &message(&[(1, b"site"), (2, b"a")]))]))]));
        for (kind, pointer, primary, standby, expected) in [
            ("Service", "/spec/ports/*/name", service(b"a", b"b"), service(b"c", b"d"), Drift::Status),
            ("Service", "/spec/ports/1/name", service(b"a", b"b"), service(b"a", b"d"), Drift::Status),
            ("Service", "/spec/ports/1/name", service(b"a", b"b"), service(b"c", b"b"), Drift::Content),
            ("ConfigMap", "/data/site", map(b"site"), empty_map.clone(), Drift::Status),
            ("ConfigMap", "/data/site", map(b"other"), empty_map, Drift::Content),
            ("Route", "/metadata/annotations/site", route("a"), route("b"), Drift::Status),
            ("PodDisruptionBudget", "/spec/selector/matchLabels/site", with_selector, budget(b""), Drift::Status),
        ] {
            let profiles = format!("- {{kinds: [{kind}], own-fields: ['{pointer}']}}");
            assert_eq!(drift_with_profiles(&profiles, &primary, &standby), expected, "{pointer}");
            assert_eq!(drift_between(&primary, &standby), Drift::Content, "{pointer}");
        }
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
