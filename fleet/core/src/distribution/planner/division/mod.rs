//! Divides the replicas of a Subscription's workloads among its clusters.
//!
//! The division is stored in one object before any cluster is scaled, so a hub that stops between two clusters cannot mistake
//! a move for a scale-down.

mod members;
mod shares;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::members::Clusters;
use super::input::Input;
use super::problem::Problem;
use super::serving::serves_apart_from;
use super::status::{Finding, current_observation};
use super::workload::Workload;
use crate::distribution::model::{Feed, Readiness, ReplicaStatus};
use crate::distribution::names::MAX_SHARES;

/// The replicas that one cluster runs of each divided workload.
pub type Replicas = BTreeMap<Feed, u32>;

/// The shares of each workload.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct Division(Vec<(Feed, Shares)>);

/// The shares that are not empty, by dedicated namespace.
type Shares = BTreeMap<String, Share>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
struct Share {
    assigned: u32,
    /// The replicas that keep running beyond `assigned`, until their replacements are ready.
    departing: u32,
    /// Whether `assigned` has grown, and not all of those replicas have been available since.
    is_arriving: bool,
}

impl Division {
    /// Computes the next division.
    pub fn next(&self, input: &Input, clusters: &Clusters, workloads: &[Workload]) -> Result<Division, Problem> {
        let count = workloads.len() * clusters.intents.len();
        if count > MAX_SHARES {
            return Err(Problem::TooManyShares(count));
        }
        let mut next = Vec::new();
        let mut free = input.capacities.clone();
        let is_divided = |object: &Feed| workloads.iter().any(|it| it.id.is_same_object(object));
        let mut removed = self.0.iter().filter(|(id, _)| !is_divided(id)).map(|(_, shares)| shares);
        for workload in workloads {
            // A renamed workload starts where the old one runs, because a cluster deletes that when its new pods are ready.
            let old = self.shares(&workload.id).or_else(|| removed.next()).cloned().unwrap_or_else(|| {
                let deployed = clusters.deployed_replicas(input, &workload.id);
                deployed
                    .map(|(namespace, assigned)| (namespace.to_owned(), Share { assigned, ..Share::default() }))
                    .collect()
            });
            let old_share = |namespace: &str| old.get(namespace).copied().unwrap_or_default();
            // If all clusters that were to take over are gone, the departing replicas stay.
            let has_holder = clusters.intents.keys().any(|namespace| old_share(namespace).assigned > 0);
            let current = |it: &str| if has_holder { old_share(it).assigned } else { old_share(it).running() };
            let (namespaces, members) = clusters.members(input, workload, &free, current);
            let assigned = shares::divide(workload.replicas, clusters.selection.spec.dynamic_strategy(), &members);
            for ((&namespace, member), assigned) in namespaces.iter().zip(&members).zip(&assigned) {
                if let Some(free) = free.get_mut(namespace) {
                    free.reserve(&workload.requests, assigned.saturating_sub(member.current));
                }
            }
            let changes =
                Vec::from_iter(namespaces.into_iter().zip(assigned).map(|(it, new)| (it, old_share(it), new)));
            let available =
                |namespace: &str| observed(input, namespace, &workload.id).map_or(0, |it| it.available_replicas);
            let has_other_feeds = |namespace: &str| serves_apart_from(input, namespace, is_divided);
            next.push((workload.id.clone(), transition(&changes, available, has_other_feeds)));
        }
        Ok(Division(next))
    }

    /// The replicas that a cluster must run now.
    pub fn replicas(&self, namespace: &str) -> Replicas {
        self.0.iter().map(|(id, shares)| (id.clone(), shares.get(namespace).map_or(0, Share::running))).collect()
    }

    /// The reason why a deselected cluster must keep its replicas for now.
    pub fn removal_obstacle(&self, namespace: &str) -> Option<Problem> {
        let (workload, share) =
            self.0.iter().filter_map(|(id, it)| Some((id, it.get(namespace)?))).max_by_key(|(_, it)| it.assigned)?;
        Some(if share.assigned > 0 { Problem::ReplicasCannotMove(workload.clone()) } else { Problem::ReplicasMoving })
    }

    /// The assigned replicas in the form of Clusternet's `status.replicas`.
    pub fn status<'a>(&self, namespaces: impl Iterator<Item = &'a str> + Clone) -> BTreeMap<String, Vec<u32>> {
        let entry = |(Feed { api_version, kind, namespace, name }, shares): &(Feed, Shares)| {
            let assigned = namespaces.clone().map(|it| shares.get(it).map_or(0, |share| share.assigned));
            (format!("{api_version}/{kind}/{namespace}/{name}"), assigned.collect())
        };
        self.0.iter().map(entry).collect()
    }

    /// Finds a workload that has replicas, and no cluster to run them.
    pub fn unassigned<'a>(&self, workloads: &'a [Workload]) -> Option<&'a Feed> {
        let is_unassigned = |it: &&Workload| it.replicas > 0 && self.shares(&it.id).is_none_or(Shares::is_empty);
        workloads.iter().find(is_unassigned).map(|workload| &workload.id)
    }

    /// Finds the workloads that something in the child scales to another number. The Description must be applied.
    pub fn conflicts(&self, input: &Input, namespace: &str) -> Vec<Finding> {
        let conflict = |(id, replicas): (Feed, u32)| {
            let actual = observed(input, namespace, &id)?.desired_replicas;
            (i64::from(actual) != i64::from(replicas)).then(|| Finding {
                readiness: Readiness::Drifted,
                is_deployment: false,
                text: format!(
                    "{id} is scaled to {actual} in the child, but the division assigns {replicas}; \
                     remove its autoscaler, or use the strategy Replication"
                ),
            })
        };
        self.replicas(namespace).into_iter().filter_map(conflict).collect()
    }

    fn shares(&self, workload: &Feed) -> Option<&Shares> {
        self.0.iter().find(|(id, _)| id.is_same_object(workload)).map(|(_, shares)| shares)
    }
}

impl Share {
    fn running(&self) -> u32 {
        self.assigned.saturating_add(self.departing)
    }
}

/// Applies each cluster's new number to its old share. Replicas that move keep running until all that arrive are available,
/// in clusters that also have the other feeds.
fn transition(
    changes: &[(&str, Share, u32)],
    available: impl Fn(&str) -> i32,
    has_other_feeds: impl Fn(&str) -> bool,
) -> Shares {
    let is_move = changes.iter().any(|(_, old, assigned)| *assigned > old.assigned);
    let has_departures = changes.iter().any(|(_, old, assigned)| old.running() > *assigned);
    let mut shares = Shares::from_iter(changes.iter().map(|&(namespace, old, assigned)| {
        let departing = if is_move { old.running().saturating_sub(assigned) } else { old.departing };
        let has_grown = old.is_arriving || assigned > old.assigned;
        let lacks_pods = i64::from(available(namespace)) < i64::from(assigned);
        let is_arriving = has_grown && assigned > 0 && (lacks_pods || (has_departures && !has_other_feeds(namespace)));
        (namespace.to_owned(), Share { assigned, departing, is_arriving })
    }));
    if !shares.values().any(|share| share.is_arriving) {
        shares.values_mut().for_each(|share| share.departing = 0);
    }
    shares.retain(|_, share| share.running() > 0);
    shares
}

/// The current counts of a workload's pods in a cluster.
fn observed(input: &Input, namespace: &str, workload: &Feed) -> Option<ReplicaStatus> {
    let description = input.installed_in(namespace).generic()?;
    let observation =
        current_observation(input.clusters.get(namespace)?, &description.metadata, &description.status.observation)?;
    observation.objects.iter().find(|it| it.object.is_same_object(workload))?.replica_status
}
