//! The reasons to leave a cluster unchanged.

use crate::distribution::deploy::objects::MAX_TRACKED;
use crate::distribution::model::{Feed, Reference};
use crate::distribution::names::{
    APPROVE_UNINSTALL_ANNOTATION, CONFIRM_LABELS_ANNOTATION, CONFIRM_OLDER_ANNOTATION, MAX_CLUSTERS, MAX_FEEDS,
    MAX_OVERRIDES, MAX_SHARES, MAX_STAGES, UNINSTALL_ANNOTATION,
};
use crate::distribution::overrides::OverrideError;
use crate::distribution::selector::InvalidSelector;

/// A problem that is reported in a status.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Problem {
    #[error("the Subscription is missing, so its objects stay installed; create it again to update or uninstall them")]
    MissingSubscription,
    #[error(
        "the Subscription has an owner, so the garbage collector may have deleted it; \
         annotate it with {UNINSTALL_ANNOTATION}=true to uninstall, or remove its finalizer to keep its objects"
    )]
    MaybeGarbageCollected,
    #[error(
        "this Base is from another copy of the Subscription, so its objects stay installed; \
         select this cluster and list all feeds of the Base to take them over"
    )]
    OtherSubscription,
    #[error(
        "the Descriptions are from another copy of the Subscription and have no Base; \
         delete them and their HelmReleases, which uninstalls nothing"
    )]
    MissingBase,
    #[error("the ManagedCluster is missing; if the cluster is gone for good, delete its dedicated namespace")]
    MissingCluster,
    #[error(
        "the cluster registered again or was restored, so nothing changes in it; restore its labels{labels}, or confirm them with \
         `kubectl annotate --overwrite mcls -n {} {} {CONFIRM_LABELS_ANNOTATION}={uid}`",
        .cluster.namespace, .cluster.name
    )]
    Unconfirmed { labels: String, cluster: Reference, uid: String },
    #[error(
        "most or all clusters were deselected, so the uninstallation from {count} of them waits for an approval; \
         restore the subscribers, labels or taints, or run `kubectl annotate --overwrite subs -n {} {} {APPROVE_UNINSTALL_ANNOTATION}={token}`",
        .subscription.namespace, .subscription.name
    )]
    UninstallNeedsApproval { count: usize, subscription: Reference, token: String },
    /// A removal is waiting for the uninstall delay. This is not a failure.
    #[error("waiting for related edits before a removal")]
    RemovalDelayed,
    #[error("the spec of {0} is malformed; correct it")]
    Malformed(String),
    /// An uninstallation is waiting for a division. This is not a failure.
    #[error("waiting until other clusters have taken over its replicas")]
    ReplicasMoving,
    /// An uninstallation is waiting for another cluster of its sub-group. This is not a failure.
    #[error("the eviction waits until its replacement {0} is healthy")]
    ReplacementPending(String),
    #[error(
        "the cluster is deselected, but no other one can take over the replicas of {0}; see status.placement. If it is silent and \
         they have claims, set silentClusters.moveWorkloadsWithClaims, or delete its dedicated namespace once it is gone for good"
    )]
    ReplicasCannotMove(Feed),
    #[error("a rollout would delay the endpoints of {0}; move that feed to a Subscription without spec.rollout")]
    ImportInRollout(Feed),
    /// A change is waiting for a rollout. This is not a failure.
    #[error("waiting for its turn in the rollout")]
    RolloutPending,
    #[error(
        "no cluster can run the replicas of {0}; check the weights, and the taints and heartbeats in status.placement"
    )]
    NoClusterForReplicas(Feed),
    #[error(
        "the workloads times the clusters are {0}, which exceeds the limit of {MAX_SHARES}; split the Subscription"
    )]
    TooManyShares(usize),
    #[error("{0} stages exceed the limit of {MAX_STAGES}; combine them")]
    TooManyStages(usize),
    #[error(transparent)]
    Selector(#[from] InvalidSelector),
    #[error("{0}: {1}")]
    OverrideSelector(String, InvalidSelector),
    #[error("{0} feeds exceed the limit of {MAX_FEEDS}; split the Subscription")]
    TooManyFeeds(usize),
    #[error("{0} matching clusters exceed the limit of {MAX_CLUSTERS}; split the Subscription")]
    TooManyClusters(usize),
    #[error(
        "the feed {0} was not found; create it with `kubectl clusternet apply`, or remove it from the Subscription"
    )]
    MissingFeed(Feed),
    #[error(
        "the feed {0} was not found, or has no derived Service; create it with `kubectl apply`, without the plugin, \
         and check its status and the hub's feature gate MultiClusterService"
    )]
    MissingImport(Feed),
    #[error(
        "the feeds and their EndpointSlices exceed the limit of {MAX_TRACKED} objects; split the Subscription, or export fewer"
    )]
    TooManyObjects,
    #[error("the feed {0} exists in several API groups; correct its apiVersion")]
    AmbiguousFeed(Feed),
    #[error("the Manifest of {0} exceeds the limit of 1 MiB")]
    ManifestTooLarge(Feed),
    #[error("the rendered Description exceeds the limit of 1 MiB; split the Subscription")]
    DescriptionTooLarge,
    #[error("the overrides of {0} exceed the limit of {MAX_OVERRIDES}; combine them")]
    TooManyOverrides(Feed),
    #[error("a value in {0} exceeds the limit of 256 KiB")]
    OverrideTooLarge(String),
    #[error("{0}: {1}")]
    Override(String, OverrideError),
    #[error(
        "an ApplyLater override of {0} has changed, and its old version is unknown because the Base was deleted or reached \
         the limit of 512 KiB; change the feed or the Subscription to apply all overrides"
    )]
    MissingCopy(Feed),
    #[error("{0}: overrideChart applies only to a HelmChart")]
    NotAChart(String),
    #[error("{0}: {1} cannot be overridden")]
    Protected(String, &'static str),
    #[error("the HelmChart {0} would share a release or a HelmRelease with another feed; rename one of them")]
    SameRelease(Reference),
    #[error(
        "the targetNamespace of the installed HelmChart {0} has changed; restore it, or remove the feed and add it again"
    )]
    MovedRelease(Reference),
    #[error(
        "{0} is older than the deployed one, as after a switch if its namespace is not synchronized; update it, or deploy it \
         by annotating the Subscription with {CONFIRM_OLDER_ANNOTATION}=$(date +%s)"
    )]
    OlderCopy(String),
    #[error("the chartPullSecret of the HelmChart {0} must be in the HelmChart's namespace")]
    ForeignSecret(Reference),
    #[error(
        "an override of the HelmChart {0} cannot change chartPullSecret, or repo or plainHTTP of a chart that has one; \
         set chartPullSecret to null in the override, or use another HelmChart"
    )]
    RedirectedSecret(Reference),
    #[error("the chartPullSecret {0} was not found; create it with the keys username and password")]
    MissingSecret(Reference),
}
