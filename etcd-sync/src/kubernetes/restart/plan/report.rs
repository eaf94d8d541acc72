//! The result of a restart.

use serde::Serialize;

use super::{Progress, RestartCondition};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RestartReport {
    /// The result for each cluster, in plan order.
    pub clusters: Vec<ClusterReport>,
    /// The time limit for waiting.
    pub limit_ms: u64,
    pub took_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterReport {
    pub cluster: String,
    pub deleted: u64,
    /// Planned pods that were already deleted or terminating.
    pub gone: u64,
    /// Pods that could not be deleted.
    pub failed: Vec<FailedPod>,
    pub owners: Vec<OwnerReport>,
    /// The error, if the last query of the cluster failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A pod that could not be deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FailedPod {
    pub namespace: String,
    pub name: String,
    pub why: String,
}

/// The progress of one owner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct OwnerReport {
    pub namespace: String,
    /// Such as `StatefulSet`.
    pub kind: String,
    pub name: String,
    /// The selector of its pods.
    pub selector: String,
    /// The number of its pods in the plan.
    pub planned: u64,
    pub were_ready: u64,
    #[serde(flatten)]
    pub progress: Progress,
}

impl OwnerReport {
    pub fn new(wait: &RestartCondition, progress: Progress) -> OwnerReport {
        OwnerReport {
            namespace: wait.namespace.clone(),
            kind: wait.owner.kind.clone(),
            name: wait.owner.name.clone(),
            selector: wait.selection.selector.clone(),
            planned: wait.uids.len() as u64,
            were_ready: wait.ready,
            progress,
        }
    }
}

impl RestartReport {
    /// Whether all planned pods were deleted and replaced.
    pub fn is_complete(&self) -> bool {
        self.clusters.iter().all(ClusterReport::is_complete)
    }

    /// The names of the clusters in which a deletion or the last query failed.
    pub fn failed(&self) -> Vec<&str> {
        let failed = self.clusters.iter().filter(|part| part.error.is_some() || !part.failed.is_empty());
        failed.map(|part| part.cluster.as_str()).collect()
    }

    /// Every owner that is not ready again, with its cluster.
    pub fn waiting(&self) -> impl Iterator<Item = (&str, &OwnerReport)> {
        let owners =
            self.clusters.iter().flat_map(|part| part.owners.iter().map(|owner| (part.cluster.as_str(), owner)));
        owners.filter(|(_, owner)| !owner.progress.is_finished())
    }
}

impl ClusterReport {
    /// Whether all planned pods were deleted and replaced.
    pub fn is_complete(&self) -> bool {
        self.error.is_none() && self.failed.is_empty() && self.owners.iter().all(|owner| owner.progress.is_finished())
    }
}
