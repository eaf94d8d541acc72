//! The objects that the parent wants in a child, and those that it has asked to remove.

use serde_json::Value;

use crate::distribution::deploy::objects::{is_crd, used_by};
use crate::distribution::model::{Claims, Feed, Reference};

/// An owner of objects in a child: a Description, a Helm release, or the feeds of Subscriptions that are not deployed
/// yet.
#[derive(Clone, Debug, Default)]
pub struct Holder {
    /// The kind and the name, for messages.
    pub name: String,
    /// The Subscription that produced it.
    pub subscription: Option<Reference>,
    /// The namespace and the name of a release. The namespace is empty if it is unknown.
    pub release: Option<Reference>,
    /// The progress of a release's removal.
    pub state: State,
    /// Whether `wanted` is complete.
    pub completeness: Completeness,
    /// The objects that this holder wants deployed. An entry without an API version matches every group.
    pub wanted: Vec<Feed>,
    /// The objects that the pods of the `wanted` workloads reference.
    pub used: Vec<Feed>,
    /// The objects that this holder no longer wants, and that may still exist. Includes a chart's `crds/`, which are
    /// never deleted.
    pub removed: Vec<Feed>,
    /// A wanted workload that replaces a removed one, and is not ready yet.
    pub unready_replacement: Option<Feed>,
}

/// The progress of a release's removal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// No uninstallation was requested.
    #[default]
    Wanted,
    /// Helm has yet to run the hooks and delete the objects.
    Uninstalling,
    /// Helm has finished, but some objects may wait for finalizers.
    Uninstalled,
}

/// How much is known about the objects that a holder wants. A chart's objects are known only after Helm has stored a
/// revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Completeness {
    /// All objects that the holder wants are known.
    #[default]
    Complete,
    /// The first attempt to deploy the holder's current spec is still running.
    Pending,
    /// The holder is blocked, malformed or has failed, so it may want more objects.
    Partial,
}

impl Holder {
    /// Creates holders from the hub's claims, which list the feeds that may not be in a Description yet.
    pub fn of_claims(claims: &Claims) -> Vec<Holder> {
        // Clear the API version to match any group, because a feed may name the wrong one.
        let wanted = Vec::from_iter(claims.objects.iter().map(|it| Feed { api_version: String::new(), ..it.clone() }));
        let charts = claims.releases.iter().map(|release| Holder {
            name: format!("the chart {} of another Subscription", release.name.escape_debug()),
            release: Some(release.clone()),
            completeness: Completeness::Partial,
            ..Holder::default()
        });
        Vec::from_iter(charts.chain([Holder { name: "another Subscription".into(), wanted, ..Holder::default() }]))
    }

    /// Adds an object of a Description.
    pub fn want(&mut self, object: &Value) {
        let id = Feed::of(object);
        self.used.extend(used_by(object, &id.namespace));
        self.wanted.push(id);
    }

    /// Whether both holders come from the same Subscription.
    pub fn is_related(&self, other: &Holder) -> bool {
        self.subscription.is_some() && self.subscription == other.subscription
    }

    /// The names of the CRDs in `removed`.
    pub fn removed_crds(&self) -> impl Iterator<Item = &str> {
        self.removed.iter().filter(|object| is_crd(object)).map(|crd| crd.name.as_str())
    }

    pub(super) fn wants(&self, object: &Feed) -> bool {
        self.wanted.iter().any(|it| it.matches(object) && (it.api_version.is_empty() || it.group() == object.group()))
    }

    pub(super) fn removes(&self, object: &Feed) -> bool {
        self.removed.iter().any(|removed| removed.is_same_object(object))
    }

    pub(super) fn is_release_in(&self, namespace: &str) -> bool {
        self.release.as_ref().is_some_and(|release| release.namespace == namespace)
    }
}
