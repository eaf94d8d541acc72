//! Kubernetes objects as an API server stores them in etcd: [keys](object_key), the [`Header`] of an object in protobuf, JSON or CBOR, and
//! [encryption at rest](encryption). No I/O, clock or async; the crate `common-kms` reads the configuration file and calls KMS plugins.
//!
//! ```
//! let stored = br#"{"apiVersion":"v1","kind":"Widget","metadata":{"name":"web","namespace":"shop"}}"#;
//! let header = common_object::header(stored)?;
//! assert_eq!((header.namespace.as_str(), header.name.as_str()), ("shop", "web"));
//! # Ok::<_, common_object::DecodeError>(())
//! ```

pub mod attachment;
mod bound;
pub mod cbor;
mod cbor_header;
pub mod config_map;
pub mod definition;
pub mod document;
pub mod encryption;
mod gitops;
pub mod job;
mod json;
pub mod lease;
mod loose;
pub mod managers;
pub mod object_key;
pub mod plural;
pub mod pod;
mod protobuf;
mod stored;
mod usage;
pub mod wire;

#[cfg(test)]
mod tests;

use std::fmt;

use thiserror::Error;

pub use self::usage::LOCK_KINDS;

/// The annotations that [`Header::annotations`] keeps: they identify an owner, a writer or a bound claim. Others are
/// not needed and can be large.
pub const ANNOTATIONS_KEPT: [&str; 6] = [
    "kubernetes.io/service-account.name",
    "kubernetes.io/service-account.uid",
    "apf.kubernetes.io/autoupdate-spec",
    "rbac.authorization.kubernetes.io/autoupdate",
    BIND_COMPLETED,
    LEADER,
];

/// The leader record of a ConfigMap or Endpoints lock. Source: `LeaderElectionRecordAnnotationKey` in client-go.
pub const LEADER: &str = "control-plane.alpha.kubernetes.io/leader";

/// Set once a claim and its volume are bound to each other. Source: `AnnBindCompleted` in
/// k8s.io/component-helpers/storage/volume.
const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";

/// The type and metadata of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// For example `apps/v1` or `v1`.
    pub api_version: String,
    /// For example `Deployment`. Never empty.
    pub kind: String,
    pub name: String,
    /// `metadata.namespace`; empty when the object is cluster-scoped.
    pub namespace: String,
    pub uid: String,
    /// `metadata.ownerReferences`, in their order.
    pub owners: Vec<Owner>,
    /// `metadata.creationTimestamp`, in Unix seconds.
    pub created: Option<i64>,
    /// Whether `metadata.deletionTimestamp` is set.
    pub deleting: bool,
    /// `metadata.finalizers`, in their order.
    pub finalizers: Vec<String>,
    /// `metadata.labels`, in stored order. For a duplicate key, which no API server writes, the last value wins.
    pub labels: Vec<(String, String)>,
    /// `metadata.annotations`, only those of [`ANNOTATIONS_KEPT`].
    pub annotations: Vec<(String, String)>,
    /// The object that the spec refers to, or empty. For a PersistentVolumeClaim or a VolumeAttachment, this is its
    /// volume's name. For a PersistentVolume, an APIService and an admission policy binding, it is the `namespace/name`
    /// of the claim, Service or parameters. For a Machine or a ClusterCredential of TKEStack, it is the name of its cluster.
    pub bound_to: String,
    /// For a webhook configuration and an APIService, the namespaces of the Services that the API server calls. For a
    /// Service of the type LoadBalancer, its own namespace.
    pub backend_namespaces: Vec<String>,
    /// For Endpoints, the field manager that wrote last, because no label identifies it before Kubernetes 1.33. Empty
    /// for other kinds.
    pub manager: String,
    /// The names of all annotations, for the [`LOCK_KINDS`]. Empty for all other kinds.
    pub annotation_names: Vec<String>,
    /// Whether an address in Endpoints or an EndpointSlice refers to a Pod.
    pub targets_pods: bool,
    /// For a Flux or Argo CD object that deploys to its own cluster: the names of the charts, releases and directories
    /// that it installs, and its own name.
    pub installs: Vec<String>,
}

/// One entry of `metadata.ownerReferences`. The owner is in the namespace of the object, or cluster-scoped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Owner {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    /// Distinguishes the owner from a recreated object with the same name.
    pub uid: String,
    /// Whether this owner is the managing controller.
    pub controller: bool,
    /// Whether a foreground deletion of the owner waits for this object.
    pub block_owner_deletion: bool,
}

impl Header {
    pub fn label(&self, key: &str) -> Option<&str> {
        find(&self.labels, key)
    }

    /// The value of an annotation, if it is one of [`ANNOTATIONS_KEPT`].
    pub fn annotation(&self, key: &str) -> Option<&str> {
        find(&self.annotations, key)
    }

    /// Whether the object has an annotation. Works for [`ANNOTATIONS_KEPT`], and for all annotations of the
    /// [`LOCK_KINDS`].
    pub fn has_annotation(&self, key: &str) -> bool {
        self.annotation(key).is_some() || self.annotation_names.iter().any(|name| name == key)
    }

    /// Whether the volume controller has marked this claim as bound.
    pub fn is_claim_bound(&self) -> bool {
        self.annotation(BIND_COMPLETED).is_some() && !self.bound_to.is_empty()
    }
}

/// The storage encoding of a decrypted value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Encoding {
    /// Built-in types: `k8s\0` and an envelope.
    Protobuf,
    /// Custom resources, their definitions, APIServices.
    Json,
    /// Custom resources of an API server with the feature gate `CBORServingAndStorage`.
    Cbor,
}

impl Encoding {
    /// Detects the encoding from the first bytes.
    pub fn of(plain: &[u8]) -> Option<Encoding> {
        if plain.starts_with(PROTOBUF) {
            Some(Encoding::Protobuf)
        } else if plain.starts_with(CBOR) {
            Some(Encoding::Cbor)
        } else {
            (plain.trim_ascii_start().first() == Some(&b'{')).then_some(Encoding::Json)
        }
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Encoding::Protobuf => "protobuf",
            Encoding::Json => "JSON",
            Encoding::Cbor => "CBOR",
        })
    }
}

/// A failure to decode a [`Header`]. The error never contains bytes of the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The first bytes match no storage encoding.
    #[error("not protobuf, JSON or CBOR: something other than a Kubernetes API server wrote it")]
    UnknownEncoding,
    /// The encoding was recognized, but the named part is invalid.
    #[error("broken {0}. The API server that stores it cannot read it either. Inspect the key with etcdctl")]
    Malformed(&'static str),
    /// The value has no kind or no metadata.
    #[error("{0} without kind or metadata: not a Kubernetes object")]
    NotAnObject(Encoding),
}

/// Decodes the header of a decrypted object. Fields that [`Header`] does not need are skipped without validation.
pub fn header(plain: &[u8]) -> Result<Header, DecodeError> {
    let mut header = match Encoding::of(plain) {
        Some(Encoding::Protobuf) => protobuf::header(&plain[PROTOBUF.len()..]),
        Some(Encoding::Json) => json::header(plain),
        Some(Encoding::Cbor) => cbor_header::header(&plain[CBOR.len()..]),
        None => Err(DecodeError::UnknownEncoding),
    }?;
    if header.kind == "Endpoints" {
        header.manager = managers::last_manager(plain).unwrap_or_default();
    }
    if LOCK_KINDS.contains(&header.kind.as_str()) && !plain.starts_with(PROTOBUF) {
        header.annotation_names = usage::annotation_names(plain);
    }
    header.bound_to = bound::bound_to(&header, plain);
    header.backend_namespaces = bound::backend_namespaces(&header, plain);
    header.targets_pods = usage::targets_pods(&header, plain);
    header.installs = gitops::installs(&header, plain);
    Ok(header)
}

const PROTOBUF: &[u8] = b"k8s\0";
const CBOR: &[u8] = &[0xd9, 0xd9, 0xf7];

fn find<'a>(pairs: &'a [(String, String)], key: &str) -> Option<&'a str> {
    pairs.iter().rev().find(|(other, _)| other == key).map(|(_, value)| value.as_str())
}

fn is_kept(annotation: &[u8]) -> bool {
    ANNOTATIONS_KEPT.iter().any(|kept| kept.as_bytes() == annotation)
}
