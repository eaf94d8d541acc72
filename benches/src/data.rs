//! Deterministic test data in Kubernetes' storage format. All keys are in scope.

use bytes::Bytes;
use etcd_sync_harness::data::Random;
use prost::encoding::bytes::encode;

/// Keys with their values.
pub type Items = Vec<(Bytes, Bytes)>;

const NAMESPACES: &str = "/registry/namespaces/";
const KINDS: [&str; 5] =
    ["configmaps", "secrets", "services/specs", "deployments", "platform.tkestack.io/machineconfigs"];

/// Distribution of keys over kinds and namespaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// The number of kinds, at most five. The last two can own other objects.
    pub kinds: usize,
    /// The number of namespaces. All have the same number of objects.
    pub namespaces: usize,
}

impl Layout {
    pub const DEFAULT: Layout = Layout { kinds: 5, namespaces: 200 };
}

/// Generates unsorted keys, each with a distinct value of about `value_bytes`.
pub fn items(keys: usize, value_bytes: usize, layout: Layout) -> Items {
    let mut random = Random::new(20_240_229);
    let item = |number: usize| {
        let kind = KINDS[number % layout.kinds];
        let namespace = namespace_name(number / layout.kinds % layout.namespaces);
        let name = format!("{}-{number:07}", random.suffix(10));
        let metadata = message(&[(1, name.as_bytes()), (3, namespace.as_bytes()), (5, random.suffix(36).as_bytes())]);
        let data = Bytes::from(random.text(value_bytes.saturating_sub(metadata.len() + 29)));
        (format!("/registry/{kind}/{namespace}/{name}").into(), object("ConfigMap", &[(1, &metadata), (2, &data)]))
    };
    (0..keys).map(item).collect()
}

/// [`items`] and their Namespace objects, `keys` in total.
pub fn with_namespaces(keys: usize, value_bytes: usize, layout: Layout) -> Items {
    let mut random = Random::new(20_240_301);
    let namespaces = (0..layout.namespaces).map(namespace_name).map(|name| {
        let metadata = message(&[(1, name.as_bytes()), (5, random.suffix(36).as_bytes())]);
        (format!("{NAMESPACES}{name}").into(), object("Namespace", &[(1, &metadata)]))
    });
    namespaces.chain(items(keys - layout.namespaces, value_bytes, layout)).collect()
}

/// Updates up to `count` generated items. The data differs for each `version`, and the metadata stays the same.
pub fn updates(items: &[(Bytes, Bytes)], count: usize, version: u8) -> Items {
    let end = format!("#{version:03}");
    let objects = items.iter().filter(|(key, _)| !key.starts_with(NAMESPACES.as_bytes())).take(count);
    objects
        .map(|(key, value)| (key.clone(), [&value[..value.len() - end.len()], end.as_bytes()].concat().into()))
        .collect()
}

/// Bytes of all keys and values.
pub fn bytes(items: &[(Bytes, Bytes)]) -> usize {
    items.iter().map(|(key, value)| key.len() + value.len()).sum()
}

/// A ConfigMap that an API server can read, with one entry of `data_bytes`.
pub fn config_map(random: &mut Random, namespace: &str, name: &str, data_bytes: usize) -> Bytes {
    let metadata = message(&[(1, name.as_bytes()), (3, namespace.as_bytes()), (5, random.uid().as_bytes())]);
    let entry = message(&[(1, b"text"), (2, random.text(data_bytes).as_bytes())]);
    object("ConfigMap", &[(1, &metadata), (2, &entry)])
}

fn namespace_name(number: usize) -> String {
    format!("team-{number:03}")
}

/// A core object in the API server's protobuf envelope.
pub fn object(kind: &str, fields: &[(u32, &[u8])]) -> Bytes {
    let type_meta = message(&[(1, b"v1"), (2, kind.as_bytes())]);
    [&b"k8s\0"[..], &message(&[(1, &type_meta), (2, &message(fields))])].concat().into()
}

pub fn message(fields: &[(u32, &[u8])]) -> Vec<u8> {
    let mut message = Vec::new();
    fields.iter().for_each(|(tag, content)| encode(*tag, &content.to_vec(), &mut message));
    message
}
