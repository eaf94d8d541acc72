//! Staged rollouts. Clusternet does not have these fields.

use serde::{Deserialize, Serialize};

use crate::distribution::selector::Selector;

/// The order and the pace in which clusters receive a change.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RolloutStrategy {
    /// The stages in their order. A cluster belongs to the first one that matches, or else follows all of them.
    pub stages: Vec<Stage>,
    /// The number of clusters that change at once.
    pub max_concurrent: u32,
    /// The time for which a changed cluster must stay healthy before the next one starts.
    pub wait_seconds: u32,
    /// The time within which a changed cluster must become healthy.
    pub timeout_seconds: u32,
    /// Whether a cluster is healthy only if its Link is streaming and consistent.
    pub require_healthy_link: bool,
}

/// The clusters that change before those of the later stages.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Stage {
    pub name: String,
    /// The selector for the labels of ManagedClusters.
    pub cluster_affinity: Selector,
    /// Replaces [`RolloutStrategy::max_concurrent`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_concurrent: Option<u32>,
    /// Replaces [`RolloutStrategy::wait_seconds`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait_seconds: Option<u32>,
}

/// The progress of a rollout.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RolloutStatus {
    pub phase: RolloutPhase,
    /// The cluster that the rollout waits for or has stopped at, and the cause.
    pub message: String,
    /// The annotation value that resumes a stopped rollout, or skips the clusters that cannot be started.
    pub resume_token: String,
    /// The refresh that was requested before the feeds and overrides were read. A status that an earlier release stored has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_refresh: Option<String>,
    /// The progress of each stage. The last one has the clusters that match no stage, if there are any.
    pub stages: Vec<StageStatus>,
}

/// The state of a rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub enum RolloutPhase {
    /// Clusters are changing, or wait for their turn.
    #[default]
    Progressing,
    /// A user has paused the rollout.
    Paused,
    /// A cluster has failed or timed out, or a stage has no cluster.
    Stopped,
    /// Every cluster has the current version.
    Complete,
}

/// The progress of one stage.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default)]
pub struct StageStatus {
    pub name: String,
    /// The number of clusters in the stage.
    pub clusters: usize,
    /// The number of clusters that have the current version, and that the rollout does not wait for.
    pub updated: usize,
}

impl Default for RolloutStrategy {
    fn default() -> RolloutStrategy {
        RolloutStrategy {
            stages: Vec::new(),
            max_concurrent: 1,
            wait_seconds: 0,
            timeout_seconds: 600,
            require_healthy_link: false,
        }
    }
}
