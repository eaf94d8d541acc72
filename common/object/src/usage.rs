//! Detects objects that are tied to one cluster's running processes: locks, and endpoints with pod addresses.
//!
//! Tags are those of k8s.io/api v0.36.3, `core/v1/generated.proto` and `discovery/v1/generated.proto`.

use serde_json::Value;

use super::Header;
use crate::document;
use crate::stored::Object;
use crate::wire::fields_at_path;

/// The kinds that programs use as locks, apart from Leases. Only their headers have [`Header::annotation_names`].
pub const LOCK_KINDS: [&str; 2] = ["ConfigMap", "Endpoints"];

/// The [`Header::annotation_names`] of an object in JSON or CBOR. The decoder of protobuf collects them itself.
pub(super) fn annotation_names(plain: &[u8]) -> Vec<String> {
    let object = document::parse(plain).unwrap_or_default();
    object["metadata"]["annotations"].as_object().into_iter().flat_map(|map| map.keys().cloned()).collect()
}

/// See [`Header::targets_pods`].
pub(super) fn targets_pods(header: &Header, plain: &[u8]) -> bool {
    let paths: &[&[u32]] = match header.kind.as_str() {
        // Protobuf tag paths: subsets.{addresses,notReadyAddresses}.targetRef.kind.
        "Endpoints" => &[&[2, 1, 2, 1], &[2, 2, 2, 1]],
        // Protobuf tag path: endpoints.targetRef.kind.
        "EndpointSlice" => &[&[2, 4, 1]],
        _ => return false,
    };
    match Object::of(plain) {
        Some(Object::Protobuf(object)) => paths.iter().any(|path| fields_at_path(object, path).contains(&&b"Pod"[..])),
        Some(Object::Document(object)) => {
            let addresses = items(&object["subsets"])
                .flat_map(|subset| items(&subset["addresses"]).chain(items(&subset["notReadyAddresses"])));
            addresses.chain(items(&object["endpoints"])).any(|address| address["targetRef"]["kind"] == "Pod")
        }
        None => false,
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use crate::header;

    fn field(tag: u8, bytes: &[u8]) -> Vec<u8> {
        [&[tag << 3 | 2, u8::try_from(bytes.len()).unwrap()], bytes].concat()
    }

    fn protobuf(kind: &str, second: &[u8]) -> Vec<u8> {
        let object = [field(1, &field(12, &field(1, b"ttl"))), field(2, second)].concat();
        [&b"k8s\0"[..], &field(1, &field(2, kind.as_bytes())), &field(2, &object)].concat()
    }

    #[test]
    fn endpoints_that_target_pods_are_detected() {
        let targets = |kind: &str, second: &[u8]| header(&protobuf(kind, second)).unwrap().targets_pods;
        let address = |kind: &[u8]| [field(1, b"10.0.0.1"), field(2, &field(1, kind))].concat();
        assert!(targets("Endpoints", &field(1, &address(b"Pod"))) && targets("Endpoints", &field(2, &address(b"Pod"))));
        assert!(!targets("Endpoints", &field(1, &address(b"Node"))));
        assert!(targets("EndpointSlice", &field(4, &field(1, b"Pod"))));
        assert!(!targets("Service", &field(1, &address(b"Pod"))));
    }

    #[test]
    fn annotation_names_are_decoded_for_config_maps_but_not_secrets() {
        assert_eq!(header(&protobuf("ConfigMap", b"")).unwrap().annotation_names, ["ttl"]);
        assert!(header(&protobuf("Secret", b"")).unwrap().annotation_names.is_empty());
    }
}
