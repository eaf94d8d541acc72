//! A stored object as kubectl would show it, without conversion or defaults.

use std::sync::LazyLock;

use common_object::object_key::ObjectKey;
use serde_json::Value;

use crate::kind::{GroupResource, api_version};
use crate::kinds::built_in;
use crate::mark::add_marks;
use crate::node::{DecodeError, Node};
use crate::parsed::Parsed;
use crate::policy::{Options, Policy};
use crate::write::to_json;

static POLICY: LazyLock<Policy> =
    LazyLock::new(|| Policy::new(&Options::default()).expect("the built-in rules are valid"));

/// The treatment of the values that `redaction.yaml` lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credentials {
    Hidden,
    Shown,
}

pub struct View {
    /// The object. If it is redacted or incomplete, it has the marks that prevent applying it.
    pub object: Value,
    /// The reason why the object has only its metadata.
    pub problem: Option<DecodeError>,
    /// The number of omitted protobuf fields, which a newer Kubernetes has added.
    pub unknown_fields: u64,
}

impl View {
    pub fn new(key: &ObjectKey<'_>, plaintext: &[u8], credentials: Credentials) -> View {
        let mut parsed = Parsed::from_etcd(key, plaintext, |_| false, false);
        parsed.normalize(false);
        let (resource, namespace) = parsed.locate(key);
        let rules = POLICY.rules_for(&resource).filter(|_| credentials == Credentials::Hidden);
        let is_redacted = rules.is_some_and(|rules| rules.redact(&mut parsed.object));
        if parsed.problem.is_some() {
            parsed.object = identity(parsed.object, &resource, namespace, key.name);
        }
        if is_redacted || parsed.problem.is_some() {
            if credentials == Credentials::Hidden {
                parsed.remove_last_applied();
            }
            add_marks(&mut parsed.object, &resource);
        }
        if let Some(object) = parsed.object.to_value() {
            return View { object, problem: parsed.problem, unknown_fields: parsed.unknown_fields };
        }
        let problem = to_json(&parsed.object, 0).err().unwrap_or(DecodeError::InvalidText);
        let mut object = identity(Node::Null, &resource, namespace, key.name);
        add_marks(&mut object, &resource);
        View { object: object.to_value().unwrap_or_default(), problem: Some(problem), unknown_fields: 0 }
    }
}

/// The type and the metadata of an incomplete object. Its key supplies the parts that are missing.
fn identity<'a>(mut object: Node<'a>, resource: &GroupResource, namespace: &str, name: &str) -> Node<'a> {
    let stored = object.take("metadata").filter(|metadata| matches!(metadata, Node::Object(_)));
    let mut metadata = stored.unwrap_or_else(|| Node::object([]));
    metadata.set("name", Node::owned(name.to_owned()));
    if !namespace.is_empty() {
        metadata.set("namespace", Node::owned(namespace.to_owned()));
    }
    let known = built_in(resource);
    let known_version = known.map(|kind| Node::owned(api_version(&resource.group, &kind.versions[0])));
    Node::object([
        ("apiVersion", object.take("apiVersion").or(known_version).unwrap_or_default()),
        ("kind", object.take("kind").or(known.map(|kind| Node::text(&kind.kind))).unwrap_or_default()),
        ("metadata", metadata),
    ])
}
