//! The outcomes of a key in a plan.

use serde::Serialize;

use crate::write_back::hazard::Hazard;

/// The planned action or the result for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    ToRestore,
    ToRevert,
    Restored,
    Reverted,
    /// The cluster already has the saved value.
    Same,
    /// The object was edited, and `--revert-edits` is not set.
    Edited,
    /// The saved value is no lost write, and nothing is selected.
    NotLost,
    /// The Job has ended, and its TTL has passed.
    Expired,
    /// A snapshot's object is transient, or is maintained by the cluster itself.
    #[serde(rename = "cluster-local")]
    Transient,
    /// A snapshot's key has a lease, so it would never expire.
    Leased,
    /// A snapshot's object is an old revision or run of a workload that still exists.
    Pruned,
    /// The operator has declined this object's section.
    Declined,
    /// The key has another value than the saved one, and must not be overwritten.
    Differs,
    /// The value is a reverted edit. On a standby, the repair would revert it again.
    AwaitsPromotion,
    /// The standby gets the key from its primary.
    OnPrimary,
    /// The object must not be live on a standby.
    Waits,
    /// The object was already being deleted at the earlier moment.
    WasTerminating,
    EarlierValueUnknown,
    /// Reverting the edit would destroy a load balancer, or release a volume.
    Destructive,
    /// The primary has another object of this name.
    Recreated,
    Terminating,
    OwnerGone,
    ContainerGone,
    ClaimGone,
    AddressInUse,
    PausedKind,
    ChangedAfterPlan,
    /// The key was restored, and then deleted again.
    Vanished,
    /// The key has changed again after `--until`.
    ChangedLater,
    OutOfScope,
    /// A snapshot's object must stay in the cluster that had it.
    ClusterLocal,
    /// A snapshot's object is in an excluded namespace that the selection does not name.
    ExcludedNamespace,
    /// A snapshot's value is no valid object.
    Undecodable,
    /// The object stands for a disk, a machine or a load balancer of another cluster.
    OtherCluster,
    #[serde(untagged)]
    Unsafe(Hazard),
}

/// A group of objects that needs its own confirmation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Section {
    /// Credentials and bindings, which may have been revoked on purpose.
    Credentials,
    /// Jobs that had not finished, and CronJobs that have run since.
    Jobs,
    /// Saved values that are not known to be lost writes.
    OtherValues,
    /// A snapshot's objects in a version that the API servers may be unable to decode.
    UnprovedVersions,
}
