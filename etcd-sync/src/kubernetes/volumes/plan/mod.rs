//! Keeps one writer for each volume.
//!
//! Stopping an API server stops no pod, so the pods of both clusters can use a volume after a switch. The operator
//! prevents that with cordons and pod deletions, because those are not replicated.

mod cordons;
#[cfg(test)]
mod tests;
mod text;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::{Header, header};
use etcd_sync_core::scope::pods::PODS;
use etcd_sync_core::scope::{Scope, content};
use etcd_sync_model::fields::{Fields, Path};
use etcd_sync_model::journal::{Pod, PodOwner, VolumePods};

pub use self::cordons::{Cordons, NODES};
pub use self::text::{
    deleted_pods_task, new_standby_task, primary_summary, standby_remedy, standby_summary, still_listed_text,
    stop_instructions,
};
pub(crate) use self::text::{fencing_task, unstopped_task};

const VOLUMES: Path = Path("/spec/volumes", &[2, 1]);
const NODE_NAME: Path = Path("/spec/nodeName", &[2, 10]);
const PHASE: Path = Path("/status/phase", &[3, 1]);
const VOLUME_NAME: Path = Path("/name", &[1]);
const CLAIM_NAME: Path = Path("/persistentVolumeClaim/claimName", &[2, 10, 1]);
const EPHEMERAL: Path = Path("/ephemeral", &[2, 29]);

/// The network storage that a pod can mount without a claim, each with its field `readOnly`.
const INLINE_SOURCES: [(Path, Path); 3] = [
    (Path("/nfs", &[2, 7]), Path("/readOnly", &[3])),
    (Path("/iscsi", &[2, 8]), Path("/readOnly", &[6])),
    (Path("/fc", &[2, 17]), Path("/readOnly", &[4])),
];

/// The label that a Deployment gives the pods of each ReplicaSet.
const TEMPLATE_HASH_LABEL: &str = "pod-template-hash";

/// The claims to which a set of volumes is bound.
#[derive(Debug, Default)]
pub struct Claims {
    by_namespace: BTreeMap<String, BTreeSet<String>>,
    /// A volume could not be decoded, so it may be bound to any claim.
    includes_all: bool,
    /// The scope of [`Claims::with_inline_volumes`].
    inline: Option<Arc<Scope>>,
}

impl Claims {
    /// Adds the inline volumes of the namespaces whose copied pods start at a promotion.
    pub fn with_inline_volumes(self, scope: &Arc<Scope>) -> Claims {
        Claims { inline: Some(Arc::clone(scope)), ..self }
    }

    /// Adds the claim of a PersistentVolume, which must have its live key.
    pub fn add_volume(&mut self, keyring: &Keyring, volume: &KeyValue) {
        let Some(header) = content::header(keyring, volume) else {
            self.includes_all = true;
            return;
        };
        if let Some((namespace, name)) = header.bound_to.split_once('/') {
            self.by_namespace.entry(namespace.to_owned()).or_default().insert(name.to_owned());
        }
    }

    /// The directories of all pods that may use these claims, relative to the Kubernetes prefix.
    pub fn pod_directories(&self) -> Vec<String> {
        if self.includes_all || self.inline.is_some() {
            return vec![PODS.to_owned()];
        }
        self.by_namespace.keys().map(|namespace| format!("{PODS}{namespace}/")).collect()
    }

    /// Adds other claims, and returns whether one of them is new.
    pub fn merge(&mut self, other: &Claims) -> bool {
        let mut has_grown = other.includes_all && !self.includes_all;
        self.includes_all |= other.includes_all;
        for (namespace, claims) in &other.by_namespace {
            let known = self.by_namespace.entry(namespace.clone()).or_default();
            has_grown |= !claims.is_subset(known);
            known.extend(claims.iter().cloned());
        }
        has_grown
    }

    /// Whether the inline volumes of the Pod with this key count.
    fn includes_inline(&self, key: &[u8]) -> bool {
        let Some(scope) = &self.inline else { return false };
        scope.prefix_and_namespace(key).is_some_and(|(prefix, namespace)| scope.blocks_copies(prefix, namespace))
    }

    /// Whether a Pod that cannot be read may use one of the volumes.
    fn may_be_used_by(&self, key: &[u8], is_undecryptable: bool) -> bool {
        // Without inline volumes, only the namespaces of the claims are read.
        let Some(scope) = &self.inline else { return true };
        self.includes_all
            || scope.prefix_and_namespace(key).is_some_and(|(_, namespace)| self.by_namespace.contains_key(namespace))
            || (is_undecryptable && self.includes_inline(key))
    }

    fn contains(&self, namespace: &str, claim: &str) -> bool {
        self.includes_all || self.by_namespace.get(namespace).is_some_and(|claims| claims.contains(claim))
    }
}

/// The pods that use claims, by their keys. An unreadable Pod has an incomplete entry, and a denied read has one
/// without a key.
#[derive(Debug, Default)]
pub struct PodsByKey(pub BTreeMap<Bytes, VolumePods>);

impl PodsByKey {
    /// Replaces the entry of a stored Pod. Returns whether the other pods of its family may have claims.
    pub fn set(&mut self, keyring: &Keyring, claims: &Claims, stored: &KeyValue) -> bool {
        let mut found = VolumePods::default();
        let family_may_have_claims = add_pod(&mut found, keyring, claims, stored);
        if found.is_empty() {
            self.0.remove(&stored.key);
        } else {
            // A slice would keep the whole response in memory.
            self.0.insert(Bytes::copy_from_slice(&stored.key), found);
        }
        family_may_have_claims
    }

    pub fn list(&self) -> VolumePods {
        let mut pods = Vec::from_iter(self.0.values().flat_map(|entry| entry.pods.iter().cloned()));
        pods.sort_by(|one, other| (&one.namespace, &one.name).cmp(&(&other.namespace, &other.name)));
        VolumePods { pods, unnamed: 0, incomplete: self.0.values().any(|entry| entry.incomplete) }
    }
}

/// Adds a stored pod if it may use one of the volumes now. A terminating pod counts, because it still runs.
///
/// Returns `false` for a Deployment's pod without claims, because its ReplicaSet makes all pods from one template.
fn add_pod(found: &mut VolumePods, keyring: &Keyring, claims: &Claims, stored: &KeyValue) -> bool {
    let plain = keyring.decrypt(&stored.key, &stored.value).ok();
    let Some((header, fields)) = plain.as_ref().and_then(|plain| header(plain).ok().zip(Fields::of_plain(plain)))
    else {
        found.incomplete |= claims.may_be_used_by(&stored.key, plain.is_none());
        return true;
    };
    let node = fields.text(NODE_NAME);
    let phase = fields.text(PHASE);
    let volumes = fields.all(VOLUMES);
    let used_claims = Vec::from_iter(volumes.iter().filter_map(|volume| claim_name(&header.name, volume)));
    let uses_volume = used_claims.iter().any(|claim| claims.contains(&header.namespace, claim))
        || (volumes.iter().any(is_writable_inline) && claims.includes_inline(&stored.key));
    if uses_volume && !node.is_empty() && phase != "Succeeded" && phase != "Failed" {
        found.pods.push(Pod {
            namespace: printable(header.namespace.as_bytes()),
            name: printable(header.name.as_bytes()),
            node: printable(node.as_bytes()),
            owner: owner_of(&header),
            started: phase != "Pending",
        });
    }
    !used_claims.is_empty() || header.label(TEMPLATE_HASH_LABEL).is_none()
}

fn owner_of(pod: &Header) -> PodOwner {
    if pod.owners.is_empty() {
        PodOwner::None
    } else if pod.owners.iter().any(|owner| owner.kind == "DaemonSet") {
        PodOwner::DaemonSet
    } else {
        PodOwner::Workload
    }
}

/// Whether an entry in a pod's `spec.volumes` lets it write to one of the [`INLINE_SOURCES`].
fn is_writable_inline(volume: &Fields) -> bool {
    INLINE_SOURCES
        .into_iter()
        .any(|(source, read_only)| volume.all(source).iter().any(|source| source.number(read_only) != Some(1)))
}

/// The claim of an entry in a pod's `spec.volumes`. The claim of an ephemeral volume is named after the pod.
fn claim_name(pod: &str, volume: &Fields) -> Option<String> {
    if !volume.all(EPHEMERAL).is_empty() {
        return Some(format!("{pod}-{}", volume.text(VOLUME_NAME)));
    }
    Some(volume.text(CLAIM_NAME)).filter(|name| !name.is_empty())
}
