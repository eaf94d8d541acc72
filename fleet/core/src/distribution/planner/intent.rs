//! Decides whether the user wants a Subscription installed in a cluster, or removed from it.
//!
//! The absence of an object is never a request to uninstall. Only an edit or the deletion of the Subscription that installed the
//! objects is, or an edit of the ManagedCluster that it selected.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::input::{Input, Installed, Metadata, SpecEdit, Subscription};
use super::placement::{self, Placement};
use super::problem::Problem;
use super::timers::TimerUpdate;
use super::{labels, record};
use crate::distribution::model::{Feed, SubscriptionSpec};
use crate::distribution::names::{MAX_CLUSTERS, MAX_FEEDS, MAX_STAGES, UNINSTALL_ANNOTATION};

/// The contents of a valid Subscription.
pub struct Selection<'a> {
    pub subscription: &'a Metadata,
    pub spec: &'a SubscriptionSpec,
    pub edit: Option<SpecEdit>,
    pub placement: Placement<'a>,
    /// The dedicated namespaces of the chosen clusters.
    pub namespaces: BTreeSet<&'a str>,
}

/// The state of a Subscription.
pub enum Request<'a> {
    Deploy(Selection<'a>),
    Delete {
        uid: &'a str,
    },
    /// The Subscription is deleted, but its objects stay.
    Orphan,
    Unusable(Problem),
}

/// The decision for one cluster.
pub enum Intent {
    Install,
    /// The Subscription was deleted.
    Uninstall,
    /// The cluster is no longer chosen, because of its labels or taints, or the Subscription's subscribers.
    Deselect,
    Keep(Problem),
    /// The decision needs [`Input::peers`] and [`Input::history`].
    NeedsMoreInput,
}

impl<'a> Request<'a> {
    pub fn of(input: &'a Input, timers: &mut TimerUpdate) -> Request<'a> {
        match &input.subscription {
            None => Request::Unusable(Problem::MissingSubscription),
            Some(Subscription { metadata, .. }) if metadata.deletion_timestamp.is_some() => {
                if record::is_orphaned(input, metadata) {
                    return Request::Orphan;
                }
                // A standby's garbage collector deletes a Subscription whose owner was not synchronized. So deleting a
                // Subscription that has an owner uninstalls nothing unless the annotation confirms it.
                let is_confirmed = metadata.annotations.get(UNINSTALL_ANNOTATION).is_some_and(|value| value == "true");
                if metadata.owner_references.is_empty() || is_confirmed || input.installed.is_empty() {
                    Request::Delete { uid: &metadata.uid }
                } else {
                    Request::Unusable(Problem::MaybeGarbageCollected)
                }
            }
            Some(subscription) => select(input, subscription, timers).map_or_else(Request::Unusable, Request::Deploy),
        }
    }

    pub fn intent(&self, input: &Input, namespace: &str, installed: &Installed) -> Intent {
        let origin = installed.origin();
        let selection = match self {
            Request::Unusable(problem) => return Intent::Keep(problem.clone()),
            Request::Orphan => return Intent::Keep(Problem::MissingSubscription),
            Request::Delete { uid } if origin.as_ref().is_some_and(|origin| origin.uid == *uid) => {
                return Intent::Uninstall;
            }
            Request::Delete { .. } => return Intent::Keep(Problem::OtherSubscription),
            Request::Deploy(selection) => selection,
        };
        let Some(cluster) = input.clusters.get(namespace) else { return Intent::Keep(Problem::MissingCluster) };
        if cluster.is_malformed {
            return Intent::Keep(Problem::Malformed("the ManagedCluster".to_owned()));
        }
        // After a failover, a namespace that is not synchronized can have another or an older Subscription of the same name.
        let Metadata { uid, generation, .. } = selection.subscription;
        let is_own = origin.as_ref().is_some_and(|origin| origin.uid == *uid && origin.generation <= *generation);
        let is_selected = selection.namespaces.contains(namespace);
        if (is_selected || is_own) && !labels::are_trusted(cluster, origin.as_ref()) {
            let Some(changed) = labels::changed_selector_keys(input, namespace, installed) else {
                return Intent::NeedsMoreInput;
            };
            if !changed.is_empty() || !is_selected {
                return Intent::Keep(labels::unconfirmed_labels_problem(namespace, cluster, changed));
            }
        }
        match (is_selected, is_own) {
            (true, true) => Intent::Install,
            (true, false) => selection.adopt(installed),
            (false, true) => Intent::Deselect,
            (false, false) => Intent::Keep(Problem::OtherSubscription),
        }
    }
}

impl Selection<'_> {
    /// Whether the selectors no longer match the labels for which the objects were installed.
    pub fn has_dropped(&self, installed: &Installed) -> bool {
        let Some(labels) = labels::recorded(installed) else { return false };
        !self.spec.subscribers.iter().any(|subscriber| subscriber.cluster_affinity.matches(&labels) == Ok(true))
    }

    /// Takes over existing objects only if that removes none of them.
    fn adopt(&self, installed: &Installed) -> Intent {
        let is_listed = |old: &Feed| self.spec.feeds.iter().any(|feed| feed.is_same_object(old));
        match installed.base.as_ref().and_then(|base| base.spec.as_ref()) {
            Some(base) if base.feeds.iter().all(is_listed) => Intent::Install,
            Some(_) => Intent::Keep(Problem::OtherSubscription),
            None if installed.descriptions.is_empty() && installed.releases.is_empty() => Intent::Install,
            None => Intent::Keep(Problem::MissingBase),
        }
    }
}

fn select<'a>(
    input: &'a Input,
    subscription: &'a Subscription,
    timers: &mut TimerUpdate,
) -> Result<Selection<'a>, Problem> {
    let spec = subscription.spec.as_ref().ok_or_else(|| Problem::Malformed("the Subscription".to_owned()))?;
    let edit = SpecEdit::of(&subscription.metadata, &json!(spec), &subscription.metadata, input.now_ms);
    // One newer Base blocks all clusters, because those that a later edit deselected have none.
    let deployed_edits = input.installed.values().filter_map(|installed| installed.origin()?.edit);
    SpecEdit::require_current(edit.as_ref(), deployed_edits, "the Subscription")?;
    let stages = spec.rollout.as_ref().map_or(&[][..], |rollout| &rollout.stages);
    if stages.len() > MAX_STAGES {
        return Err(Problem::TooManyStages(stages.len()));
    }
    stages.iter().try_for_each(|stage| stage.cluster_affinity.matches(&BTreeMap::new()).map(drop))?;
    if let Some(import) = spec.feeds.iter().find(|feed| feed.kind == "ServiceImport" && spec.rollout.is_some()) {
        return Err(Problem::ImportInRollout(import.clone()));
    }
    if spec.feeds.len() > MAX_FEEDS {
        return Err(Problem::TooManyFeeds(spec.feeds.len()));
    }
    let mut namespaces = BTreeSet::new();
    for subscriber in &spec.subscribers {
        // This reports an invalid selector even if no cluster is registered.
        subscriber.cluster_affinity.matches(&BTreeMap::new())?;
        for (namespace, cluster) in &input.clusters {
            if subscriber.cluster_affinity.matches(&cluster.labels)? {
                namespaces.insert(namespace.as_str());
            }
        }
    }
    if namespaces.len() > MAX_CLUSTERS {
        return Err(Problem::TooManyClusters(namespaces.len()));
    }
    let placement = placement::choose(input, &subscription.metadata, spec, &namespaces, timers);
    namespaces.retain(|namespace| placement[namespace].is_chosen);
    Ok(Selection { subscription: &subscription.metadata, spec, edit, placement, namespaces })
}
