//! The state of deployed objects in a child. It contains names, paths and counts, but no other values.

use serde::{Deserialize, Serialize};

use super::feed::Feed;

/// The reason of an object or a release that a standby leaves to the synchronizer.
const LEFT: &str = "LeftToSynchronizer";

/// The objects of a Description or a HelmRelease, as the deployer last saw them. Clusternet does not have this status.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Observation {
    /// The generation whose objects were read.
    pub observed_generation: i64,
    /// The refresh that was requested before the objects were read. An observation that an earlier release stored has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_refresh: Option<String>,
    /// The reason why nothing could be read.
    pub error: String,
    /// The version of the installed chart.
    pub chart_version: String,
    /// The objects that are unhealthy, have drifted, or have replica counts or a reason, least healthy first.
    pub objects: Vec<ObjectStatus>,
    /// Whether objects with problems were omitted. Otherwise, an object that is not listed is current and has not drifted.
    pub is_truncated: bool,
}

/// One object in the child.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ObjectStatus {
    #[serde(flatten)]
    pub object: Feed,
    pub health: Health,
    /// The cause of bad health, or of good health without a live object, in upper camel case.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The run of a Job that this status describes: a hash of its template, or the revision of its release.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub run: String,
    /// The replica counts, if the object is a workload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica_status: Option<ReplicaStatus>,
    /// The first few paths of fields that differ from the parent's.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub drift: Vec<String>,
}

/// The statuses of kstatus, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub enum Health {
    /// The object's controller has done what its spec asks for.
    Current,
    /// The object could not be read.
    #[default]
    Unknown,
    /// The controller is working on it.
    InProgress,
    /// The object is being deleted.
    Terminating,
    /// The object does not exist.
    NotFound,
    /// The controller has given up.
    Failed,
}

/// Counts of pods. Clusternet does not have `desiredReplicas`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
#[expect(missing_docs, reason = "Kubernetes documents these fields")]
pub struct ReplicaStatus {
    pub desired_replicas: i32,
    pub replicas: i32,
    pub updated_replicas: i32,
    pub current_replicas: i32,
    pub ready_replicas: i32,
    pub available_replicas: i32,
    pub unavailable_replicas: i32,
    pub active: i32,
    pub succeeded: i32,
    pub failed: i32,
}

impl ObjectStatus {
    /// The status of an object without replicas or drift.
    pub fn new(object: Feed, health: Health, reason: &str) -> ObjectStatus {
        ObjectStatus { object, health, reason: reason.to_owned(), ..ObjectStatus::default() }
    }

    /// The status of an object that a standby leaves to the synchronizer, and does not read.
    pub fn left(object: Feed) -> ObjectStatus {
        ObjectStatus::new(object, Health::Current, LEFT)
    }

    /// Whether this is the status of [`ObjectStatus::left`].
    pub fn is_left(&self) -> bool {
        self.reason == LEFT
    }

    /// Whether the object is current and has not drifted.
    pub fn is_ready(&self) -> bool {
        self.health == Health::Current && self.drift.is_empty()
    }

    /// A key that sorts the worst object first.
    pub fn rank(&self) -> impl Ord + use<> {
        std::cmp::Reverse((self.health, !self.drift.is_empty()))
    }
}

impl ReplicaStatus {
    /// Adds the counts of another workload.
    pub fn add(&mut self, other: &ReplicaStatus) {
        for (sum, count) in [
            (&mut self.desired_replicas, other.desired_replicas),
            (&mut self.replicas, other.replicas),
            (&mut self.updated_replicas, other.updated_replicas),
            (&mut self.current_replicas, other.current_replicas),
            (&mut self.ready_replicas, other.ready_replicas),
            (&mut self.available_replicas, other.available_replicas),
            (&mut self.unavailable_replicas, other.unavailable_replicas),
            (&mut self.active, other.active),
            (&mut self.succeeded, other.succeeded),
            (&mut self.failed, other.failed),
        ] {
            *sum = sum.saturating_add(count.max(0));
        }
    }
}
