//! Decodes the object fields needed for conflict detection, from protobuf or JSON.
//!
//! Tags are those of k8s.io/api v0.36.3: `generated.proto` in `core/v1`, `networking/v1` and `admissionregistration/v1`.

use etcd_sync_core::object::wire::{Field, WireError, fields};
use etcd_sync_core::object::{Encoding, document};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// A subset of an object's fields that can be decoded from protobuf or JSON.
pub(super) trait Spec: DeserializeOwned + Default {
    /// Merges one protobuf field. Unknown tags are ignored.
    fn field(&mut self, tag: u32, field: Field<'_>) -> Result<(), WireError>;
}

/// Decodes a decrypted object. Returns `None` for malformed data.
pub(super) fn read<T: Spec>(plain: &[u8]) -> Option<T> {
    match Encoding::of(plain)? {
        Encoding::Protobuf => message(object(plain)?).ok(),
        Encoding::Json | Encoding::Cbor => serde_json::from_slice(&document::as_json(plain)?).ok(),
    }
}

/// Extracts the object from field 2 of the `runtime.Unknown` envelope, which follows four magic bytes.
fn object(plain: &[u8]) -> Option<&[u8]> {
    let mut raw = None;
    for field in fields(plain.get(4..)?) {
        if let (2, field) = field.ok()? {
            raw = Some(field.bytes().ok()?);
        }
    }
    raw
}

fn message<T: Spec>(bytes: &[u8]) -> Result<T, WireError> {
    let mut read = T::default();
    nested_message(&mut read, Field::Bytes(bytes))?;
    Ok(read)
}

/// Declares a [`Spec`] struct. Each field has a protobuf tag, a JSON name, a Rust name and type, and a protobuf
/// decoder.
macro_rules! spec {
    ($(#[$doc:meta])* $name:ident { $($tag:literal $json:literal $field:ident: $type:ty = $read:expr),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Debug, Default, Deserialize)]
        pub(super) struct $name {
            $(#[serde(default, rename = $json, deserialize_with = "or_default")]
            pub $field: $type,)*
        }

        impl Spec for $name {
            fn field(&mut self, tag: u32, field: Field<'_>) -> Result<(), WireError> {
                match tag {
                    $($tag => {
                        let read: fn(&mut $type, Field<'_>) -> Result<(), WireError> = $read;
                        read(&mut self.$field, field)
                    })*
                    _ => Ok(()),
                }
            }
        }
    };
}

/// Deserializes `null` as the default value, as the API server does.
fn or_default<'de, T: Deserialize<'de> + Default, D: serde::Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    Ok(Option::<T>::deserialize(from)?.unwrap_or_default())
}

fn text(into: &mut String, field: Field<'_>) -> Result<(), WireError> {
    *into = field.text()?;
    Ok(())
}

fn texts(into: &mut Vec<String>, field: Field<'_>) -> Result<(), WireError> {
    into.push(field.text()?);
    Ok(())
}

fn port(into: &mut i64, field: Field<'_>) -> Result<(), WireError> {
    *into = i64::try_from(field.number()?).unwrap_or_default();
    Ok(())
}

/// Decodes a nested message. Repeated occurrences are merged, as protobuf requires.
fn nested_message<T: Spec>(into: &mut T, field: Field<'_>) -> Result<(), WireError> {
    for field in fields(field.bytes()?) {
        let (tag, field) = field?;
        into.field(tag, field)?;
    }
    Ok(())
}

fn optional_message<T: Spec>(into: &mut Option<T>, field: Field<'_>) -> Result<(), WireError> {
    nested_message(into.get_or_insert_default(), field)
}

fn repeated_message<T: Spec>(into: &mut Vec<T>, field: Field<'_>) -> Result<(), WireError> {
    into.push(message(field.bytes()?)?);
    Ok(())
}

spec!(Service { 2 "spec" spec: ServiceSpec = nested_message });
spec!(ServiceSpec {
    1 "ports" ports: Vec<ServicePort> = repeated_message,
    3 "clusterIP" cluster_ip: String = text,
    4 "type" service_type: String = text,
    12 "healthCheckNodePort" health_check_node_port: i64 = port,
    18 "clusterIPs" cluster_ips: Vec<String> = texts,
});
spec!(ServicePort { 5 "nodePort" node_port: i64 = port });

spec!(ServiceCidr { 2 "spec" spec: ServiceCidrSpec = nested_message });
spec!(ServiceCidrSpec { 1 "cidrs" cidrs: Vec<String> = texts });

spec!(
    /// A RoleBinding or a ClusterRoleBinding.
    Binding { 2 "subjects" subjects: Vec<Subject> = repeated_message }
);
spec!(Subject {
    1 "kind" kind: String = text,
    3 "name" name: String = text,
    4 "namespace" namespace: String = text,
});

spec!(PersistentVolume { 2 "spec" spec: PersistentVolumeSpec = nested_message });
spec!(PersistentVolumeSpec {
    4 "claimRef" claim_ref: ClaimRef = nested_message,
    5 "persistentVolumeReclaimPolicy" reclaim_policy: String = text,
    9 "nodeAffinity" node_affinity: VolumeNodeAffinity = nested_message,
});
spec!(VolumeNodeAffinity { 1 "required" required: NodeSelector = nested_message });
spec!(NodeSelector { 1 "nodeSelectorTerms" terms: Vec<NodeSelectorTerm> = repeated_message });
spec!(NodeSelectorTerm { 1 "matchExpressions" expressions: Vec<NodeSelectorRequirement> = repeated_message });
spec!(#[derive(Clone, PartialEq, Eq, Hash)] NodeSelectorRequirement {
    1 "key" key: String = text,
    2 "operator" operator: String = text,
    3 "values" values: Vec<String> = texts,
});
spec!(ClaimRef {
    2 "namespace" namespace: String = text,
    3 "name" name: String = text,
    4 "uid" uid: String = text,
});

spec!(
    /// A ValidatingWebhookConfiguration or MutatingWebhookConfiguration. Both use the same tags for these fields.
    WebhookConfiguration { 2 "webhooks" webhooks: Vec<Webhook> = repeated_message }
);
spec!(Webhook {
    2 "clientConfig" client_config: ClientConfig = nested_message,
    4 "failurePolicy" failure_policy: String = text,
});
spec!(ClientConfig { 1 "service" service: Option<ServiceReference> = optional_message });
spec!(ServiceReference {
    1 "namespace" namespace: String = text,
    2 "name" name: String = text,
});

/// A CRD's versions and conversion settings. API servers still store CRDs as `v1beta1` JSON
/// (kubernetes/pkg/controlplane/apiserver/apiextensions.go). `v1` is also accepted.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Crd {
    pub spec: CrdSpec,
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct CrdSpec {
    pub group: String,
    pub names: CrdNames,
    #[serde(default, deserialize_with = "or_default")]
    pub versions: Vec<CrdVersion>,
    #[serde(default)]
    conversion: Value,
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct CrdNames {
    pub plural: String,
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct CrdVersion {
    pub name: String,
}

impl Crd {
    pub fn read(plain: &[u8]) -> Option<Crd> {
        serde_json::from_slice(plain).ok()
    }

    /// The Service of the conversion webhook, if there is one.
    pub fn conversion_service(&self) -> Option<ServiceReference> {
        let conversion = Some(&self.spec.conversion).filter(|conversion| conversion["strategy"] == "Webhook")?;
        let services = ["/webhookClientConfig/service", "/webhook/clientConfig/service"];
        services.iter().find_map(|path| ServiceReference::deserialize(conversion.pointer(path)?).ok())
    }
}
