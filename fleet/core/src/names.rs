//! The names, labels and annotations that the hub and the agent share.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
pub use common_text::names::is_dns_label;
use common_text::names::is_label_name;

/// The default namespace of both programs.
pub const SYSTEM_NAMESPACE: &str = "clusternet-system";
/// The Lease of the hub's election.
pub const HUB_LEASE: &str = "clusternet-hub";
/// The Lease of the agent's election in the child, and of its heartbeats in the dedicated namespace.
pub const AGENT_LEASE: &str = "clusternet-agent";
/// The Secret with the agent's key pair.
pub const KEY_SECRET: &str = "etcd-sync-agent-key";
/// The Secret with the parent's URL and the registration token.
pub const REGISTRATION_SECRET: &str = "clusternet-agent-cluster-registration";
/// The Secret with the agent's credentials for the parent.
pub const PARENT_SECRET: &str = "parent-cluster";
/// The only Secret that a child may use in its dedicated namespace.
pub const DEPLOYER_SECRET: &str = "child-cluster-deployer";
/// The field manager of server-side apply.
pub const FIELD_MANAGER: &str = "etcd-sync-fleet";
/// The default prefix of generated cluster names.
pub const CLUSTER_NAME_PREFIX: &str = "clusternet-cluster";

/// The label with the ID of the cluster that an object belongs to.
pub const CLUSTER_ID_LABEL: &str = "clusters.clusternet.io/cluster-id";
/// The label with a cluster's name.
pub const CLUSTER_NAME_LABEL: &str = "clusters.clusternet.io/cluster-name";
/// The label that keeps an object from being synchronized, with the value `true`.
pub const CLUSTER_LOCAL_LABEL: &str = "fleet.etcd-sync.io/cluster-local";
/// The label of the leading hub's pod, with the value `true`.
pub const LEADER_LABEL: &str = "fleet.etcd-sync.io/leader";

/// The annotation with an agent's public key, in base64.
pub const PUBLIC_KEY_ANNOTATION: &str = "fleet.etcd-sync.io/public-key";
/// The annotation that approves a request. Its value is the key's fingerprint.
pub const APPROVE_ANNOTATION: &str = "fleet.etcd-sync.io/approve";

/// The labels of an object in the parent that belongs to a cluster.
pub fn labels(cluster_id: &str, is_cluster_local: bool) -> BTreeMap<String, String> {
    let labels =
        [(CLUSTER_ID_LABEL, cluster_id)].into_iter().chain(is_cluster_local.then_some((CLUSTER_LOCAL_LABEL, "true")));
    labels.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// The name of a cluster's first request, and of its ClusterRole.
pub fn request(cluster_id: &str) -> String {
    format!("clusternet-{cluster_id}")
}

/// The registration request name to use if the cluster ID is taken by another key.
pub fn request_for_key(cluster_id: &str, fingerprint: &str) -> String {
    format!("clusternet-{cluster_id}-{fingerprint}")
}

/// The first 128 bits of a public key's SHA-256, in hexadecimal.
pub fn fingerprint(public_key: &[u8]) -> String {
    hex::encode(&digest(&SHA256, public_key).as_ref()[..16])
}

/// A prefix with five characters, as from `generateName`. They depend only on `seed`, so a retry finds the same object.
pub fn generated(prefix: &str, seed: &str) -> String {
    const ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
    let hash = digest(&SHA256, seed.as_bytes());
    let suffix = hash.as_ref()[..5].iter().map(|byte| char::from(ALPHABET[usize::from(*byte) % ALPHABET.len()]));
    format!("{prefix}-{}", suffix.collect::<String>())
}

/// Whether the text is a UUID in lower case.
pub fn is_cluster_id(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.bytes().all(|byte| matches!(byte, b'-' | b'0'..=b'9' | b'a'..=b'f'))
}

/// Whether Kubernetes accepts this label.
pub fn is_label(key: &str, value: &str) -> bool {
    let is_key = match key.split_once('/') {
        Some((domain, name)) => domain.len() <= 253 && domain.split('.').all(is_dns_label) && is_label_name(name),
        None => is_label_name(key),
    };
    is_key && (value.is_empty() || is_label_name(value))
}
