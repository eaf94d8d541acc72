//! Decides whether a cluster can take over from another one.

use std::collections::BTreeSet;

use super::input::{Input, Installed};
use super::progress::{self, Progress};
use super::status::current_observation;
use crate::distribution::model::{Feed, Health, Observation};

/// Whether all feeds are deployed in a cluster, and were observed to be healthy. A standby observes only its own objects.
pub fn serves(input: &Input, namespace: &str) -> bool {
    serves_apart_from(input, namespace, |_| false)
}

/// Like [`serves`], without the health of the objects that the caller judges itself.
pub fn serves_apart_from(input: &Input, namespace: &str, is_exempt: impl Fn(&Feed) -> bool) -> bool {
    let Some(cluster) = input.clusters.get(namespace) else { return false };
    let installed = input.installed_in(namespace);
    let is_healthy = |Observation { error, objects, is_truncated, .. }: &Observation| {
        error.is_empty()
            && !is_truncated
            && objects.iter().all(|it| (it.health == Health::Current && !it.is_left()) || is_exempt(&it.object))
    };
    let mut observations =
        progress::observations(installed).map(|(_, metadata, last)| current_observation(cluster, metadata, last));
    has_all_feeds(installed)
        && progress::of(installed) == Progress::Deployed
        && observations.all(|observation| observation.is_some_and(is_healthy))
}

/// A problem, or a hub that stops between two writes, leaves a Base without its Description or HelmReleases.
fn has_all_feeds(installed: &Installed) -> bool {
    let Some(base) = installed.base.as_ref().and_then(|base| base.spec.as_ref()) else { return false };
    let identity = |feed: Feed| (feed.kind, feed.namespace, feed.name);
    let objects = BTreeSet::from_iter(installed.objects().map(|object| identity(Feed::of(&object))));
    let releases = Vec::from_iter(installed.releases.iter().filter_map(|it| Some(&it.spec.as_ref()?.release_name)));
    base.feeds.iter().all(|feed| match feed.kind.as_str() {
        // Another API group can have a kind of this name.
        "HelmChart" => releases.contains(&&feed.name) || objects.contains(&identity(feed.clone())),
        _ => !objects.is_empty(),
    })
}
