//! The pods that use volumes, as the journal stores them.

use std::fmt;

use common_text::first;
use serde::{Deserialize, Serialize};

/// The most pods that a journal entry names. The entry must fit into one etcd request.
const STORED_PODS_MAX: usize = 100;

/// The most pods that a summary names.
const NAMED_MAX: usize = 20;

const UNREADABLE: &str = "pods that could not be read";

/// The pods of one cluster that use such claims, are assigned to a node, and have not finished.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumePods {
    pub pods: Vec<Pod>,
    /// The number of further pods, whose names were not stored.
    pub unnamed: u64,
    /// Some pods could not be read, so there may be more.
    pub incomplete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Pod {
    pub namespace: String,
    pub name: String,
    pub node: String,
    pub owner: PodOwner,
    /// The pod is past the phase Pending.
    pub started: bool,
}

/// The sort of a pod's owner, which decides how to stop the pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PodOwner {
    /// A controller whose new pods stay pending while all nodes are cordoned.
    Workload,
    /// A DaemonSet, whose pods tolerate a cordon.
    DaemonSet,
    None,
}

impl VolumePods {
    /// The result if the pods cannot be read at all.
    pub fn unknown() -> VolumePods {
        VolumePods { incomplete: true, ..VolumePods::default() }
    }

    /// Whether it is certain that there is no such pod.
    pub fn is_empty(&self) -> bool {
        self.pods.is_empty() && !self.incomplete
    }

    /// Drops the pending pods. On a standby they cannot start, because their volumes wait.
    pub fn started(mut self) -> VolumePods {
        self.pods.retain(|pod| pod.started);
        self
    }

    /// Shortens the list for the journal.
    pub fn truncated(mut self) -> VolumePods {
        self.unnamed += self.pods.len().saturating_sub(STORED_PODS_MAX) as u64;
        self.pods.truncate(STORED_PODS_MAX);
        self
    }
}

impl fmt::Display for VolumePods {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |pod: &Pod| match pod.owner {
            PodOwner::Workload => pod.with_node(),
            PodOwner::DaemonSet => format!("{} (DaemonSet)", pod.with_node()),
            PodOwner::None => format!("{} (no owner)", pod.with_node()),
        };
        let names: Vec<String> = self.pods.iter().map(describe).collect();
        let list = first(&names, names.len() as u64 + self.unnamed, NAMED_MAX);
        match (names.is_empty(), self.incomplete) {
            (_, false) => f.write_str(&list),
            (true, true) => f.write_str(UNREADABLE),
            (false, true) => write!(f, "{list}, and {UNREADABLE}"),
        }
    }
}

impl fmt::Display for Pod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

impl Pod {
    pub fn with_node(&self) -> String {
        format!("{self} on {}", self.node)
    }
}
