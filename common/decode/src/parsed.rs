//! Reads a stored value in any encoding, as far as that is possible.

use common_object::object_key::ObjectKey;
use common_object::{Encoding, Header};
use serde_json::Value;

use crate::kind::GroupResource;
use crate::node::{DecodeError, Node};
use crate::protobuf::{Envelope, Reader};
use crate::time::format_time;
use crate::{cbor, convert, json, kinds};

/// The annotation in which `kubectl apply` keeps a copy of the object.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// A parsed object, which may be incomplete.
#[derive(Default)]
pub struct Parsed<'a> {
    /// The complete object. After a parse error, it holds only the type and metadata, or is null.
    pub object: Node<'a>,
    pub problem: Option<DecodeError>,
    /// The number of protobuf fields that the field table lacks.
    pub unknown_fields: u64,
}

impl<'a> Parsed<'a> {
    /// Reads the decrypted value of a key.
    pub fn from_etcd(
        key: &ObjectKey<'_>,
        plaintext: &'a [u8],
        keeps_unknown_fields: impl Fn(&GroupResource) -> bool,
        keep_managed_fields: bool,
    ) -> Parsed<'a> {
        let parsed = match Encoding::of(plaintext) {
            Some(Encoding::Protobuf) => Envelope::parse(plaintext).map(|envelope| {
                let (resource, _) = kinds::locate(key, envelope.api_version, envelope.kind);
                Parsed::from_protobuf(Reader::new(keeps_unknown_fields(&resource), keep_managed_fields), &envelope)
            }),
            Some(Encoding::Json) => json::parse(plaintext, 1).map(Parsed::from),
            Some(Encoding::Cbor) => cbor::parse(plaintext, 1).map(Parsed::from),
            None => Err(DecodeError::UnknownEncoding),
        };
        parsed.unwrap_or_else(|problem| {
            let object = common_object::header(plaintext).map(from_header).unwrap_or_default();
            Parsed { object, problem: Some(problem), unknown_fields: 0 }
        })
    }

    /// The object's resource and namespace.
    pub fn locate<'k>(&self, key: &ObjectKey<'k>) -> (GroupResource, &'k str) {
        kinds::locate(key, self.object.get("apiVersion").str(), self.object.get("kind").str())
    }

    /// Checks that the value is an object, and converts a CRD to the only version that API servers serve.
    pub fn normalize(&mut self, keep_managed_fields: bool) {
        let Parsed { object, problem, .. } = self;
        if object.get("kind").str().is_empty() || !matches!(object.get("metadata"), Node::Object(_)) {
            problem.get_or_insert(DecodeError::NotAnObject);
        }
        if object.get("apiVersion").str() == "apiextensions.k8s.io/v1beta1" {
            *problem = problem.or(convert::definition_to_v1(object).err());
        }
        if let Some(metadata) = object.get_mut("metadata").filter(|_| !keep_managed_fields) {
            metadata.take("managedFields");
        }
    }

    pub fn remove_last_applied(&mut self) {
        if let Some(annotations) = self.object.get_mut("metadata").and_then(|metadata| metadata.get_mut("annotations"))
        {
            annotations.take(LAST_APPLIED);
        }
    }

    fn from_protobuf(mut reader: Reader<'a>, envelope: &Envelope<'a>) -> Parsed<'a> {
        match reader.object(envelope) {
            Ok(object) => Parsed { object, problem: None, unknown_fields: reader.unknown_fields },
            Err(problem) => {
                let object = Node::object([
                    ("kind", Node::text(envelope.kind)),
                    ("apiVersion", Node::text(envelope.api_version)),
                    ("metadata", Reader::metadata(envelope).unwrap_or_default()),
                ]);
                Parsed { object, problem: Some(problem), unknown_fields: 0 }
            }
        }
    }
}

/// Converts a protobuf object to JSON without redacting it. `None`: it is malformed, or has unknown fields.
pub fn protobuf_to_value(bytes: &[u8]) -> Option<Value> {
    let mut reader = Reader::new(false, false);
    let object = reader.object(&Envelope::parse(bytes).ok()?).ok()?;
    object.to_value().filter(|_| reader.unknown_fields == 0)
}

impl<'a> From<Node<'a>> for Parsed<'a> {
    fn from(object: Node<'a>) -> Parsed<'a> {
        Parsed { object, problem: None, unknown_fields: 0 }
    }
}

/// The type and the metadata of an object whose other parts cannot be read.
fn from_header(header: Header) -> Node<'static> {
    let owners = header.owners.into_iter().map(|owner| {
        let texts = [("apiVersion", owner.api_version), ("kind", owner.kind), ("name", owner.name), ("uid", owner.uid)];
        let texts = texts.map(|(key, text)| (key, Node::owned(text)));
        Node::object(texts.into_iter().chain([("controller", Node::Bool(owner.controller))]))
    });
    let labels = header.labels.into_iter().map(|(key, value)| (key.into_bytes().into(), Node::owned(value)));
    let created = header.created.and_then(|seconds| format_time(seconds, None));
    let metadata = Node::object([
        ("uid", Node::owned(header.uid)),
        ("creationTimestamp", created.map(Node::owned).unwrap_or_default()),
        ("labels", Node::map(labels.collect())),
        ("ownerReferences", Node::List(owners.collect())),
    ]);
    Node::object([
        ("kind", Node::owned(header.kind)),
        ("apiVersion", Node::owned(header.api_version)),
        ("metadata", metadata),
    ])
}
