//! Decodes the spec fields that refer to another required object, such as a claim's volume.
//!
//! Tags are those of k8s.io/api v0.36.3, `core/v1/generated.proto` and `admissionregistration/v1/generated.proto`, of
//! kube-aggregator, and of `api/platform/v1/generated.proto` in github.com/tkestack/tke.

use super::{Encoding, Header};
use crate::document;
use crate::stored::Object;
use crate::wire::{fields_at_path, lossy};

/// Computes [`Header::bound_to`]. Returns an empty string for other kinds and for undecodable values.
pub(super) fn bound_to(header: &Header, plain: &[u8]) -> String {
    let read = |tags: &[u32], pointer: &str| read(plain, tags, pointer);
    let in_namespace = |namespace: String, name: String| {
        if namespace.is_empty() && name.is_empty() { name } else { format!("{namespace}/{name}") }
    };
    let group = header.api_version.split_once('/').map_or("", |(group, _)| group);
    match (group, header.kind.as_str()) {
        ("", "PersistentVolumeClaim") => read(&[2, 3], "/spec/volumeName"),
        ("", "PersistentVolume") => {
            in_namespace(read(&[2, 4, 2], "/spec/claimRef/namespace"), read(&[2, 4, 3], "/spec/claimRef/name"))
        }
        ("apiregistration.k8s.io", "APIService") => {
            in_namespace(read(&[2, 1, 1], "/spec/service/namespace"), read(&[2, 1, 2], "/spec/service/name"))
        }
        ("admissionregistration.k8s.io", "ValidatingAdmissionPolicyBinding" | "MutatingAdmissionPolicyBinding") => {
            in_namespace(read(&[2, 2, 2], "/spec/paramRef/namespace"), read(&[2, 2, 1], "/spec/paramRef/name"))
        }
        ("storage.k8s.io", "VolumeAttachment") => read(&[2, 2, 1], "/spec/source/persistentVolumeName"),
        ("platform.tkestack.io", "Machine") => read(&[2, 3], "/spec/clusterName"),
        ("platform.tkestack.io", "ClusterCredential") => read(&[3], "/clusterName"),
        _ => String::new(),
    }
}

/// Computes [`Header::backend_namespaces`]. A webhook with a URL and a local APIService have none.
pub(super) fn backend_namespaces(header: &Header, plain: &[u8]) -> Vec<String> {
    let mut namespaces: Vec<String> = match (header.kind.as_str(), Encoding::of(plain)) {
        ("Service", _) if read(plain, &[2, 4], "/spec/type") == "LoadBalancer" => vec![header.namespace.clone()],
        ("APIService", _) => bound_to(header, plain).split('/').take(1).map(str::to_owned).collect(),
        ("MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration", Some(Encoding::Protobuf)) => {
            fields_at_path(&plain[4..], &[2, 2, 2, 1, 1]).into_iter().map(lossy).collect()
        }
        ("MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration", _) => {
            let object = document::parse(plain).unwrap_or_default();
            let webhooks = object["webhooks"].as_array().into_iter().flatten();
            let found = webhooks.filter_map(|webhook| webhook.pointer("/clientConfig/service/namespace")?.as_str());
            found.map(str::to_owned).collect()
        }
        _ => Vec::new(),
    };
    namespaces.retain(|namespace| !namespace.is_empty());
    namespaces
}

/// The text of a field, or an empty one.
fn read(plain: &[u8], tags: &[u32], pointer: &str) -> String {
    Object::of(plain).map(|object| object.text(tags, pointer)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use crate::header;

    /// A length-delimited field.
    fn field(tag: u8, bytes: &[u8]) -> Vec<u8> {
        [&[tag << 3 | 2, u8::try_from(bytes.len()).unwrap()], bytes].concat()
    }

    fn protobuf(kind: &str, spec: &[u8]) -> Vec<u8> {
        let object = [field(1, &field(1, b"data")), field(2, spec)].concat();
        let kind = [field(1, b"v1"), field(2, kind.as_bytes())].concat();
        [&b"k8s\0"[..], &field(1, &kind), &field(2, &object)].concat()
    }

    #[test]
    fn referenced_object_is_decoded_from_pv_pvc_and_api_service_specs() {
        let decode_bound_to = |plain: &[u8]| header(plain).unwrap().bound_to;
        let claim = |spec: &[u8]| protobuf("PersistentVolumeClaim", spec);
        assert_eq!(
            decode_bound_to(&claim(&[field(1, b"ReadWriteOnce"), field(3, b"pv-1"), field(5, b"fast")].concat())),
            "pv-1"
        );
        assert_eq!(decode_bound_to(&claim(&[field(1, b"ReadWriteOnce"), field(5, b"fast")].concat())), "");
        let reference = [field(1, b"PersistentVolumeClaim"), field(2, b"apps"), field(3, b"data")].concat();
        assert_eq!(decode_bound_to(&protobuf("PersistentVolume", &field(4, &reference))), "apps/data");
        assert_eq!(decode_bound_to(&protobuf("PersistentVolume", &field(5, b"Delete"))), "");
        assert_eq!(decode_bound_to(&protobuf("Pod", &field(3, b"x"))), "");
        let service = br#"{"apiVersion":"apiregistration.k8s.io/v1","kind":"APIService","metadata":{},"spec":{"service":{"namespace":"kube-system","name":"metrics"}}}"#;
        assert_eq!(decode_bound_to(service), "kube-system/metrics");
        let json =
            |spec| format!(r#"{{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{{}},"spec":{spec}}}"#);
        assert_eq!(decode_bound_to(json(r#"{"volumeName":"pv-1"}"#).as_bytes()), "pv-1");
        assert_eq!(decode_bound_to(json("{}").as_bytes()), "");
    }
}
