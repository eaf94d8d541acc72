//! The ranked list behind the page, the metrics and `etcd-sync-hub links`.

use std::cmp::Reverse;
use std::collections::HashMap;

use serde::Serialize;

use super::fields::Report;
use super::index::{Index, LINKS_PER_CLUSTER_MAX};
use super::state::{Health, State, classify};

/// All links at one moment.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Overview {
    /// The moment, in Unix milliseconds.
    pub now_ms: u64,
    /// The number of links by health.
    pub summary: Summary,
    /// Worst first.
    pub links: Vec<Row>,
    /// Registered clusters that have no Link, silent ones first.
    pub clusters_without_links: Vec<Cluster>,
}

/// A registered cluster, as the hub recorded it.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Cluster {
    /// The cluster ID.
    pub id: String,
    /// The name of the ManagedCluster, which need not be unique.
    pub name: String,
    /// The dedicated namespace.
    pub namespace: String,
    /// Whether the agent's heartbeats are missing.
    pub silent: bool,
    /// The last heartbeat of a silent agent, in Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_heartbeat_ms: Option<u64>,
}

/// One link.
#[derive(Debug, Serialize)]
pub struct Row {
    /// The namespace of the Link.
    pub namespace: String,
    /// The name of the Link. `*` represents all Links above a cluster's limit.
    pub name: String,
    /// The owner of the namespace. The Link's label is ignored, because a child could put another cluster's ID there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Cluster>,
    /// The health category of `state`.
    pub health: Health,
    /// The worst problem.
    pub state: State,
    /// Explains the state. It may contain text from the child.
    pub reason: String,
    /// The content of the Link.
    #[serde(flatten)]
    pub report: Report,
}

/// The number of links by health.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// Links with a known problem.
    pub unhealthy: usize,
    /// Links without current information.
    pub unknown: usize,
    /// All other links.
    pub healthy: usize,
}

impl Overview {
    /// Classifies and ranks all links.
    pub fn new(index: &Index, mut clusters: Vec<Cluster>, now_ms: u64) -> Overview {
        let owners: HashMap<&String, &Cluster> = clusters.iter().map(|cluster| (&cluster.namespace, cluster)).collect();
        let mut links = Vec::new();
        for (namespace, kept) in &index.namespaces {
            let row = |name: &str, report| Row::new(namespace, name, owners.get(namespace).copied(), report, now_ms);
            links.extend(kept.by_name.iter().map(|(name, report)| row(name, Report::clone(report))));
            if kept.over_limit {
                let problem = format!("a cluster may have {LINKS_PER_CLUSTER_MAX} Links; further ones are ignored");
                links.push(row("*", Report { problem: Some(problem), ..Report::default() }));
            }
        }
        links.sort_by(|a, b| a.rank().cmp(&b.rank()));
        let [unhealthy, unknown, healthy] = [Health::Unhealthy, Health::Unknown, Health::Healthy]
            .map(|health| links.iter().filter(|row| row.health == health).count());
        clusters.retain(|cluster| !index.namespaces.contains_key(&cluster.namespace));
        clusters.sort_by(|a, b| (!a.silent, &a.name, &a.id).cmp(&(!b.silent, &b.name, &b.id)));
        Overview { now_ms, summary: Summary { unhealthy, unknown, healthy }, links, clusters_without_links: clusters }
    }

    /// The health of the worst link, or `Unknown` if there are no links.
    pub fn health(&self) -> Health {
        self.links.first().map_or(Health::Unknown, |row| row.health)
    }
}

impl Row {
    fn new(namespace: &str, name: &str, cluster: Option<&Cluster>, report: Report, now_ms: u64) -> Row {
        let (state, reason) = match (cluster, &report.problem) {
            (None, _) => (State::Invalid, "no cluster is registered in this namespace".to_owned()),
            (_, Some(problem)) => (State::Invalid, problem.clone()),
            (Some(cluster), _) if cluster.silent => (State::Silent, "the agent sends no heartbeats".to_owned()),
            _ => classify(&report.status, now_ms),
        };
        let namespace = namespace.to_owned();
        let name = name.to_owned();
        Row { namespace, name, cluster: cluster.cloned(), health: state.health(), state, reason, report }
    }

    /// Orders by state, size of the problem and name, so that healthy rows keep their places.
    fn rank(&self) -> impl Ord {
        let status = &self.report.status;
        let size = match self.state {
            State::NotConsistent => status.missed.unwrap_or(0).saturating_add(status.mismatched.unwrap_or(0)),
            State::Lagging => status.lag_seconds.unwrap_or(0),
            State::LowHeadroom => u64::MAX - status.headroom_seconds.unwrap_or(0),
            _ => 0,
        };
        (self.state, Reverse(size), self.cluster.as_ref().map(|cluster| &cluster.name))
    }
}
