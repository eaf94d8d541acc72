//! Gives the deployers the [`Claims`] of Subscriptions whose Descriptions may be missing or outdated.

use std::collections::BTreeSet;

use serde_json::json;

use super::action::{Action, Change, Content, Kind};
use super::input::{AllSubscriptions, Cluster, Description, Input, Installed, Metadata, Release, Subscription};
use super::labels;
use super::progress::is_helm;
use crate::distribution::model::{Claims, DescriptionPhase, Feed, HelmReleaseStatus, PlacementReason, Reference};
use crate::distribution::names::{FINALIZER, MAX_ANNOTATION_BYTES};

/// Maintains the claims annotation on the Descriptions and HelmReleases of one Subscription in one cluster.
pub struct Annotator<'a> {
    pub input: &'a Input,
    pub namespace: &'a str,
    pub installed: &'a Installed,
    /// Whether a problem or a delay keeps this Subscription's own Descriptions outdated.
    pub is_blocked: bool,
    /// Whether the actions remove something.
    pub is_removing: bool,
}

impl Annotator<'_> {
    /// Adds the annotation to the planned writes, and appends patches for other objects whose annotation is outdated.
    /// Returns whether the result depends on [`Input::peers`].
    pub fn annotate(&self, actions: &mut Vec<Action>) -> bool {
        let is_write = |action: &Action| {
            matches!(action.kind, Kind::Description | Kind::HelmRelease)
                && matches!(action.change, Change::Put(_) | Change::Patch(_))
        };
        let last = actions.iter().rposition(is_write);
        let mut claims = None;
        let descriptions = self.installed.descriptions.iter().filter(|old| !is_helm(old));
        let objects = (descriptions.map(|old| (Kind::Description, &old.metadata, description_may_delete(old)))).chain(
            self.installed.releases.iter().map(|old| (Kind::HelmRelease, &old.metadata, release_may_delete(old))),
        );
        for (kind, metadata, may_delete) in objects {
            let index = actions.iter().position(|action| action.is_for(kind, metadata));
            if index.is_some_and(|index| matches!(actions[index].change, Change::Delete)) {
                continue;
            }
            let is_changed = index.is_some_and(|index| self.changes_spec(&actions[index]));
            let old = Claims::of(&metadata.annotations);
            let mut new = if is_changed || may_delete {
                claims.get_or_insert_with(|| self.claims()).clone()
            } else {
                Claims::default()
            };
            // Mark the claims as pending until the last write of the change. A deployer that saw a partial change would
            // treat the remaining objects as still wanted, or miss an object's new owner.
            new.is_pending = self.is_removing && is_changed && index != last
                || (is_changed || may_delete) && self.has_unreported_subscription_deletion();
            if new == old {
                continue;
            }
            let index = index.unwrap_or_else(|| {
                actions.push(Action::new(kind, metadata, Change::Patch(json!({}))));
                actions.len() - 1
            });
            set(&mut actions[index], &new);
        }
        claims.is_some()
    }

    /// Whether another Subscription was just deleted, and its status does not report the uninstallation yet. Until it
    /// does, deployers still treat that Subscription's objects as wanted.
    fn has_unreported_subscription_deletion(&self) -> bool {
        let own_uid = self.input.subscription.as_ref().map(|it| &it.metadata.uid);
        self.input.peers.iter().flat_map(|it| &it.subscriptions).any(|Subscription { metadata, status, .. }| {
            metadata.deletion_timestamp.is_some()
                && Some(&metadata.uid) != own_uid
                && metadata.finalizers.iter().any(|name| name == FINALIZER)
                && status.reason.is_empty()
        })
    }

    fn changes_spec(&self, Action { metadata, change, .. }: &Action) -> bool {
        let Change::Put(content) = change else { return true };
        let Installed { descriptions, releases, .. } = self.installed;
        let is_named = |old: &Metadata| old.name == metadata.name;
        match &**content {
            Content::Description(new) => {
                !descriptions.iter().any(|old| is_named(&old.metadata) && old.spec.as_ref() == Some(new))
            }
            Content::HelmRelease(new) => {
                !releases.iter().any(|old| is_named(&old.metadata) && old.spec.as_ref() == Some(new))
            }
            Content::Base(_) | Content::Secret(_) => false,
        }
    }

    fn claims(&self) -> Claims {
        let Some(peers) = &self.input.peers else { return Claims::truncated() };
        let mut objects = BTreeSet::new();
        let mut releases = BTreeSet::new();
        for feed in self.unplanned_feeds(peers) {
            let chart = Reference { namespace: feed.namespace.clone(), name: feed.name.clone() };
            match feed.kind.as_str() {
                "HelmChart" => {
                    let namespace = peers.target_namespaces.get(&chart).cloned().unwrap_or_default();
                    releases.insert(Reference { namespace, ..chart });
                }
                "ServiceImport" => objects.extend(self.service_import_objects(&feed.namespace).cloned()),
                _ => _ = objects.insert(feed.clone()),
            }
        }
        let claims =
            Claims { objects: Vec::from_iter(objects), releases: Vec::from_iter(releases), ..Claims::default() };
        if json!(claims).to_string().len() > MAX_ANNOTATION_BYTES { Claims::truncated() } else { claims }
    }

    /// Returns the feeds of each Subscription that selects or might select the cluster, and that is not known to be
    /// deployed there.
    fn unplanned_feeds<'p>(&self, peers: &'p AllSubscriptions) -> Vec<&'p Feed> {
        let cluster = self.input.clusters.get(self.namespace);
        let origin = self.installed.origin();
        let is_known = cluster.is_some_and(|cluster| labels::are_trusted(cluster, origin.as_ref()));
        let mut feeds = Vec::new();
        for peer in peers.subscriptions.iter().filter(|peer| peer.metadata.deletion_timestamp.is_none()) {
            let Some(spec) = &peer.spec else { continue };
            let is_own = origin.as_ref().is_some_and(|origin| origin.subscription == peer.metadata.reference());
            let selects = |cluster: &Cluster| {
                spec.subscribers.iter().any(|it| it.cluster_affinity.matches(&cluster.labels) != Ok(false))
            };
            // Without reliable labels, any Subscription with a problem may be meant for this cluster.
            let may_select = cluster.is_some_and(selects) || (!is_known && !peer.status.reason.is_empty());
            let is_planned = || if is_own { !self.is_blocked } else { self.is_deployed(peer) };
            if may_select && !is_planned() {
                feeds.extend(&spec.feeds);
            }
        }
        feeds
    }

    /// Whether a Subscription is completely deployed, either with this cluster or deliberately without it.
    fn is_deployed(&self, Subscription { metadata, status, .. }: &Subscription) -> bool {
        // The lists are sorted by dedicated namespace.
        let lists_cluster =
            |names: &[String]| names.binary_search_by(|name| name.split('/').next().cmp(&Some(self.namespace))).is_ok();
        let mut matching = status.placement.iter().filter(|group| group.reason != PlacementReason::NotSelected);
        status.observed_generation == metadata.generation
            && status.completed_releases == status.desired_releases
            && (lists_cluster(&status.binding_clusters) || matching.any(|group| lists_cluster(&group.clusters)))
    }

    /// The deployed objects that may belong to a ServiceImport in this namespace.
    fn service_import_objects(&self, namespace: &str) -> impl Iterator<Item = &Feed> {
        let tracked = self.installed.descriptions.iter().flat_map(|old| &old.status.manifest_statuses);
        tracked.filter(move |object| object.namespace == namespace && object.name.starts_with("derived-"))
    }
}

/// Whether the deployer has yet to finish a change of the spec.
fn description_may_delete(Description { metadata, spec, status }: &Description) -> bool {
    let is_final = matches!(status.phase, Some(DescriptionPhase::Success | DescriptionPhase::Uninstalled));
    (metadata.generation > 1 && !(is_final && status.observed_generation == metadata.generation))
        || spec.as_ref().is_some_and(|spec| status.manifest_statuses.len() > spec.raw.len())
}

fn release_may_delete(Release { metadata, status, .. }: &Release) -> bool {
    let is_final = [HelmReleaseStatus::DEPLOYED, HelmReleaseStatus::UNINSTALLED].contains(&status.phase.as_str());
    (metadata.generation > 1 && !(is_final && status.observed_generation == metadata.generation))
        || !status.retired_objects.is_empty()
}

fn set(action: &mut Action, claims: &Claims) {
    let text = (*claims != Claims::default()).then(|| json!(claims).to_string());
    match (&mut action.change, text) {
        (Change::Patch(patch), text) => patch["metadata"]["annotations"][Claims::ANNOTATION] = json!(text),
        (_, Some(text)) => _ = action.metadata.annotations.insert(Claims::ANNOTATION.to_owned(), text),
        (_, None) => _ = action.metadata.annotations.remove(Claims::ANNOTATION),
    }
}
