//! Predicts whether a StatefulSet replaces a deleted pod.
//!
//! Source: `processReplica` in `pkg/controller/statefulset/stateful_set_control.go` of Kubernetes.

use super::Pod;

impl Pod {
    /// Whether the pod keeps its StatefulSet from creating a pod with its name.
    pub fn blocks_stateful_set(&self) -> bool {
        self.ordinal().is_some() && (self.deleting || self.node_lost)
    }

    fn ordinal(&self) -> Option<u64> {
        self.owner.as_ref().filter(|owner| owner.kind == "StatefulSet")?;
        self.name.rsplit_once('-')?.1.parse().ok()
    }
}

/// Whether a deletion of `pod` would leave its StatefulSet without it. Unless the set is parallel, it creates no pod
/// while one with a lower ordinal is terminating.
pub(super) fn is_blocked(pod: &Pod, all: &[Pod]) -> bool {
    let is_earlier = |other: &&Pod| other.owner == pod.owner && other.ordinal() < pod.ordinal();
    pod.blocks_stateful_set() || !pod.is_parallel && all.iter().filter(is_earlier).any(Pod::blocks_stateful_set)
}
