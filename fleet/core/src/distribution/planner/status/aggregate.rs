//! The state of each feed in the selected clusters, in the form of Clusternet's `aggregatedStatuses`.

use std::cmp::Reverse;
use std::collections::HashMap;

use super::super::input::{Cluster, Installed, Source};
use super::super::progress::is_helm;
use super::current_observation;
use crate::distribution::model::{
    AggregatedStatus, Feed, FeedStatus, FeedStatusPerCluster, Health, ObjectStatus, Observation,
};
use crate::distribution::names;
use crate::names::CLUSTER_ID_LABEL;

/// The limit on per-cluster entries across all feeds, so that the status fits into etcd.
const MAX_DETAILS: usize = 1000;
const MAX_VERSION_BYTES: usize = 64;

/// Collects the observations of all clusters.
#[derive(Debug, Default)]
pub struct Aggregator(Vec<Entry>);

#[derive(Debug)]
struct Entry {
    status: AggregatedStatus,
    /// The objects that the feed resolves to. A ServiceImport has several.
    objects: Vec<Feed>,
}

impl Aggregator {
    pub fn new(feeds: &[Feed], sources: &[Source]) -> Aggregator {
        let entry = |feed: &Feed| {
            let source = sources.iter().find(|source| source.feed.matches(feed));
            let objects = source.iter().flat_map(|source| &source.objects).map(Feed::of).collect();
            Entry { status: AggregatedStatus { feed: feed.clone(), ..AggregatedStatus::default() }, objects }
        };
        Aggregator(feeds.iter().map(entry).collect())
    }

    /// Adds a selected cluster. `is_written` means that its Descriptions and HelmReleases have all current feeds.
    pub fn add(&mut self, cluster: &Cluster, installed: &Installed, is_written: bool) {
        let description = |helm: bool| installed.descriptions.iter().find(|it| is_helm(it) == helm);
        let generic =
            description(false).and_then(|it| current_observation(cluster, &it.metadata, &it.status.observation));
        let statuses_by_object: HashMap<_, _> =
            generic.iter().flat_map(|it| &it.objects).map(|it| (key(&it.object), it)).collect();
        let details_max = (MAX_DETAILS / self.0.len().max(1)).max(1);
        for Entry { status: aggregated, objects } in &mut self.0 {
            let Feed { kind, namespace, name, .. } = &aggregated.feed;
            let (observation, objects) = if kind == "HelmChart" {
                let name = description(true).map(|it| names::joined(&[&it.metadata.name, namespace, name]));
                let release = installed.releases.iter().find(|it| Some(&it.metadata.name) == name.as_ref());
                let observation =
                    release.and_then(|it| current_observation(cluster, &it.metadata, &it.status.observation));
                (observation, Vec::from_iter(observation.iter().flat_map(|it| &it.objects)))
            } else {
                (generic, objects.iter().filter_map(|object| statuses_by_object.get(&key(object)).copied()).collect())
            };
            let version = observation.map_or("", |it| &it.chart_version);
            let detail = FeedStatusPerCluster {
                cluster_id: cluster.labels.get(CLUSTER_ID_LABEL).cloned().unwrap_or_default(),
                cluster_name: cluster.name.clone(),
                chart_version: version[..version.floor_char_boundary(MAX_VERSION_BYTES)].to_owned(),
                status: feed_status(observation.filter(|_| is_written), &objects),
            };
            let AggregatedStatus { feed_status_summary: summary, feed_status_details: details, .. } = aggregated;
            if details.is_empty() {
                *summary = detail.status
            } else {
                summary.add(&detail.status)
            }
            let rank = |it: &FeedStatusPerCluster| Reverse((it.status.health, it.status.drifted));
            details.insert(details.partition_point(|other| rank(other) <= rank(&detail)), detail);
            details.truncate(details_max);
        }
    }

    pub fn build(&self) -> Vec<AggregatedStatus> {
        self.0.iter().map(|entry| entry.status.clone()).collect()
    }
}

fn feed_status(observation: Option<&Observation>, objects: &[&ObjectStatus]) -> FeedStatus {
    let is_complete = observation.is_some_and(|it| it.error.is_empty() && !it.is_truncated);
    let mut status = FeedStatus::of(if is_complete { Health::Current } else { Health::Unknown });
    for ObjectStatus { health, replica_status, drift, .. } in objects {
        status.add(&FeedStatus {
            drifted: !drift.is_empty(),
            replica_status: *replica_status,
            ..FeedStatus::of(*health)
        });
    }
    status
}

fn key(object: &Feed) -> [&str; 3] {
    [&object.kind, &object.namespace, &object.name]
}
