//! Decides which of a standby's pods must not run, and how each one is ended.

use std::collections::{BTreeSet, HashSet};
use std::fmt;

use bytes::Bytes;
use common_text::{UnixMs, count, first};
use serde::Serialize;

use super::holds::name as namespaced_name;
use super::trial_pods;
use crate::etcd::kv::{KeyRange, KeyValue, Revision};
use crate::etcd::request::Op;
use crate::object::Header;
use crate::object::encryption::Keyring;
use crate::object::pod::{Pod, mark_for_deletion};
use crate::scope::Scope;

/// The owner of static pods, which are never copied.
pub(super) const EXEMPT_OWNER: &str = "Node";
/// The label of our own programs' pods. They can be installed in any namespace.
pub const OWN_PROGRAMS: (&str, &str) = ("app.kubernetes.io/name", "etcd-sync");

/// Maximum number of pods in a [`PodList`].
const NAMED_MAX: usize = 10;

/// A summary of unwanted pods, for plans and messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PodList {
    pub count: u64,
    /// The first pods, as `NAMESPACE/POD`.
    pub first: Vec<String>,
    /// The nodes of all pods.
    pub nodes: BTreeSet<String>,
    /// The longest time that one of them may take to end.
    #[serde(skip)]
    pub grace_seconds: u64,
    /// A pod whose value cannot be read.
    #[serde(skip)]
    pub unreadable: Option<String>,
}

/// A pod that runs, or may start, although the [pod block](super::pod_block) would refuse it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnwantedPod {
    stored: KeyValue,
    /// `None` if the value cannot be read, or was not read.
    pod: Option<Pod>,
}

/// The result of reading all Pods once. Until a Pod changes, its key and revision then show whether it is unwanted.
#[derive(Debug)]
pub struct PodCensus {
    ranges: Vec<KeyRange>,
    revision: Revision,
    /// The Pods that are finished or exempt.
    harmless: HashSet<Bytes>,
}

/// Whether the pod block applies to the Pod with this key. Pods that a rule includes are left to the synchronizer.
pub fn is_blocked(scope: &Scope, key: &[u8]) -> bool {
    is_in_blocked_namespace(scope, key) && !scope.in_scope(key)
}

pub fn is_in_blocked_namespace(scope: &Scope, key: &[u8]) -> bool {
    scope.prefix_and_namespace(key).is_some_and(|(prefix, namespace)| scope.blocks_pods(prefix, namespace))
}

/// Whether a pod may run in any namespace.
pub fn is_exempt(header: &Header) -> bool {
    let (label, name) = OWN_PROGRAMS;
    header.owners.iter().any(|owner| owner.kind == EXEMPT_OWNER)
        || header.label(label) == Some(name)
        || header.label(trial_pods::LABEL).is_some() && header.owners.is_empty()
}

impl PodList {
    pub fn add(&mut self, unwanted: &UnwantedPod) {
        self.count += 1;
        if self.first.len() < NAMED_MAX {
            self.first.push(namespaced_name(unwanted.key()));
        }
        if let Some(pod) = &unwanted.pod {
            self.nodes.extend(Some(pod.node.clone()).filter(|node| !node.is_empty()));
            self.grace_seconds = self.grace_seconds.max(pod.grace_seconds);
        } else {
            self.unreadable = Some(namespaced_name(unwanted.key()));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The first nodes, and how many others there are.
    pub fn nodes_text(&self) -> String {
        first(&Vec::from_iter(&self.nodes), self.nodes.len() as u64, NAMED_MAX)
    }
}

impl fmt::Display for PodList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", count(self.count, "pod"), first(&self.first, self.count, NAMED_MAX))
    }
}

impl PodCensus {
    /// Begins a census. Every Pod in `ranges` must be added, as it is at `revision` or later.
    pub fn new(ranges: Vec<KeyRange>, revision: Revision) -> PodCensus {
        PodCensus { ranges, revision, harmless: HashSet::new() }
    }

    pub fn add(&mut self, keyring: &Keyring, stored: &KeyValue) {
        if UnwantedPod::of(keyring, stored.clone()).is_none() {
            // A slice would keep the whole response in memory.
            self.harmless.insert(Bytes::copy_from_slice(&stored.key));
        }
    }

    /// Whether a Pod whose key [`is_blocked`] is known to be unwanted. Otherwise only its value can tell.
    pub fn is_unwanted(&self, listed: &KeyValue) -> bool {
        let was_read = listed.mod_revision <= self.revision && self.ranges.iter().any(|one| one.contains(&listed.key));
        was_read && !self.harmless.contains(&listed.key)
    }
}

impl UnwantedPod {
    /// Examines a Pod whose key [`is_blocked`]. One that cannot be read counts as unwanted.
    pub fn of(keyring: &Keyring, stored: KeyValue) -> Option<UnwantedPod> {
        let pod = keyring.decrypt(&stored.key, &stored.value).ok().and_then(|plain| Pod::decode(&plain));
        let is_harmless = pod.as_ref().is_some_and(|pod| pod.is_finished || is_exempt(&pod.header));
        (!is_harmless).then_some(UnwantedPod { stored, pod })
    }

    /// A Pod that a [`PodCensus`] knows. It can be counted and deleted, but not ended gracefully.
    pub fn unread(listed: KeyValue) -> UnwantedPod {
        UnwantedPod { stored: listed, pod: None }
    }

    pub fn key(&self) -> &Bytes {
        &self.stored.key
    }

    /// `None` if the Pod cannot be read.
    pub fn header(&self) -> Option<&Header> {
        self.pod.as_ref().map(|pod| &pod.header)
    }

    /// Whether other pods may need this one to end, as they need the agents of their network and storage.
    pub fn is_node_agent(&self) -> bool {
        self.header().is_some_and(|header| header.owners.iter().any(|owner| owner.kind == "DaemonSet"))
    }

    pub fn revision(&self) -> Revision {
        self.stored.mod_revision
    }

    /// The write that removes the Pod at once. That voids its tokens, although its containers may still run.
    pub fn deletion(&self) -> Op {
        Op::Delete { key: self.stored.key.clone() }
    }

    /// The write that lets the kubelet end the containers before it removes the Pod. `None` if that has begun,
    /// or if the Pod cannot be read.
    pub fn graceful_deletion(&self, keyring: &Keyring, now_ms: UnixMs) -> Option<Op> {
        let KeyValue { key, value, .. } = &self.stored;
        let pod = self.pod.as_ref()?;
        if pod.node.is_empty() {
            return Some(self.deletion());
        }
        if pod.header.deleting {
            return None;
        }
        // With a grace period of 0, any client's update would remove the Pod before its containers have ended.
        let marked = mark_for_deletion(&keyring.decrypt(key, value).ok()?, now_ms.seconds(), pod.grace_seconds.max(1))?;
        let value = keyring.encrypt_like((key, value), key, &marked)?;
        Some(Op::Put { key: key.clone(), value, lease: 0 })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn unwanted(metadata: Value, node: &str, phase: &str) -> Option<UnwantedPod> {
        let pod = json!({"kind": "Pod", "metadata": metadata, "spec": {"nodeName": node}, "status": {"phase": phase}});
        let key = "/registry/pods/shop/web".into();
        let stored = KeyValue { key, value: pod.to_string().into(), create_revision: 1, mod_revision: 1, lease: 0 };
        UnwantedPod::of(&Keyring::none(), stored)
    }

    #[test]
    fn pods_of_nodes_our_own_and_finished_ones_stay() {
        let owned_by = |kind| json!({"ownerReferences": [{"apiVersion": "v1", "kind": kind, "name": "a", "uid": "u"}]});
        for metadata in [owned_by("Node"), json!({"labels": {"app.kubernetes.io/name": "etcd-sync"}})] {
            assert_eq!(unwanted(metadata, "node-1", "Running"), None);
        }
        assert_eq!(unwanted(owned_by("Job"), "node-1", "Succeeded"), None);
        let mut list = PodList::default();
        list.add(&unwanted(owned_by("ReplicaSet"), "node-1", "Pending").unwrap());
        assert_eq!((list.to_string().as_str(), list.nodes_text().as_str()), ("1 pod (shop/web)", "node-1"));
    }

    #[test]
    fn census_knows_only_unchanged_unwanted_pods_in_its_ranges() {
        let stored = |key: &'static str, mod_revision, phase: &str| {
            let value = json!({"kind": "Pod", "metadata": {}, "status": {"phase": phase}}).to_string().into();
            KeyValue { key: key.into(), value, create_revision: 1, mod_revision, lease: 0 }
        };
        let mut census = PodCensus::new(vec![KeyRange::prefix(b"/a/")], 5);
        census.add(&Keyring::none(), &stored("/a/web", 5, "Running"));
        census.add(&Keyring::none(), &stored("/a/job", 5, "Succeeded"));
        let is_known = |(key, revision)| census.is_unwanted(&stored(key, revision, ""));
        let listed = [("/a/web", 5), ("/a/web", 6), ("/a/job", 5), ("/b/web", 5)];
        assert_eq!(listed.map(is_known), [true, false, false, false]);
    }

    #[test]
    fn only_a_scheduled_pod_is_left_to_its_kubelet() {
        let end = |metadata, node| unwanted(metadata, node, "Pending")?.graceful_deletion(&Keyring::none(), UnixMs(1));
        assert!(matches!(end(json!({}), ""), Some(Op::Delete { .. })));
        assert!(matches!(end(json!({}), "node-1"), Some(Op::Put { .. })));
        assert_eq!(end(json!({"deletionTimestamp": "2026-01-01T00:00:00Z"}), "node-1"), None);
    }
}
