//! Tests of the decoder that need no server. The integration tests compare its output with that of Kubernetes.

mod annotations;
mod encodings;
mod encrypted;
mod flags;
mod properties;
mod redaction;
mod throughput;

use serde_json::{Value, json};

use super::*;

const WIDGET: &str = "example.com/widgets/shop/web";

macro_rules! golden {
    ($folder:literal, $name:literal) => {
        ($name, include_bytes!(concat!("../../../../../common/object/tests/golden/", $folder, "/", $name)))
    };
}

/// Values that an API server wrote. A name is the key, with `+` for each slash.
const SAMPLES: &[(&str, &[u8])] = &[
    golden!("plain", "apiextensions.k8s.io+customresourcedefinitions+widgets.example.com"),
    golden!("plain", "deployments+apps+web"),
    golden!("plain", "example.com+widgets+apps+owned"),
    golden!("plain", "namespaces+going"),
    golden!("plain", "secrets+apps+token"),
    golden!("cbor", "example.com+widgets+apps+owned"),
];

fn decoder() -> Decoder {
    Decoder::new(&Options::default()).unwrap()
}

fn origin(key: &str) -> Origin<'_> {
    Origin { cluster: "site-a", key, relative_key: key, revision: 7, create_revision: 5, is_encrypted: false }
}

fn decode(key: &str, value: impl AsRef<[u8]>) -> Row {
    decoder().etcd_value(origin(key), Ok(value.as_ref())).unwrap().row.row
}

fn object(row: &Row) -> Value {
    to_value(&row.object).unwrap()
}

/// The annotation of a flagged row.
fn reason(row: &Row) -> String {
    let annotation = format!("catalog.etcd-sync.io/{}", row.flag.unwrap().name());
    object(row)["metadata"]["annotations"][annotation].as_str().unwrap().to_owned()
}

/// A custom resource with this JSON as its spec, which precedes the metadata.
fn widget(spec: impl AsRef<[u8]>) -> Vec<u8> {
    let metadata = json!({
        "name": "web", "namespace": "shop", "uid": "u1", "labels": {"app": "web"},
        "creationTimestamp": "1970-01-01T00:00:01Z", "deletionTimestamp": "1970-01-01T00:00:02Z",
        "ownerReferences": [{"uid": "other"}, {"uid": "owner", "controller": true}],
    });
    let end = format!(r#","metadata":{metadata}}}"#);
    [br#"{"apiVersion":"example.com/v1","kind":"Widget","spec":"#, spec.as_ref(), end.as_bytes()].concat()
}

fn varint(mut number: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    [bytes, vec![number as u8]].concat()
}

/// A length-delimited protobuf field.
fn field(number: usize, content: impl AsRef<[u8]>) -> Vec<u8> {
    [&varint(number << 3 | 2), &varint(content.as_ref().len()), content.as_ref()].concat()
}

/// A stored protobuf object named `web`, with these fields after its metadata.
fn protobuf(api_version: &str, kind: &str, fields: impl AsRef<[u8]>) -> Vec<u8> {
    let metadata = [field(1, "web"), field(5, "u1"), field(11, [field(1, "app"), field(2, "web")].concat())].concat();
    let object = [&field(1, metadata), fields.as_ref()].concat();
    [b"k8s\0".to_vec(), field(1, [field(1, api_version), field(2, kind)].concat()), field(2, object)].concat()
}

/// A custom resource in CBOR with this data item as its spec.
fn cbor(spec: impl AsRef<[u8]>) -> Vec<u8> {
    let start =
        b"\xd9\xd9\xf7\xa4\x44kind\x46Widget\x4aapiVersion\x4eexample.com/v1\x48metadata\xa1\x43uid\x42u1\x44spec";
    [start, spec.as_ref()].concat()
}
