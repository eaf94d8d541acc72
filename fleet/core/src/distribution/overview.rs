//! The state of each Subscription in each cluster, worst first.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::model::{BaseStatus, Readiness, Reference, RolloutPhase, RolloutStatus, SubscriptionStatus};
use super::planner::{Origin, Stored};

const MAX_ROWS: usize = 1000;

/// Builds the status table. Add clusters first, then Bases, then Subscriptions.
#[derive(Debug, Default)]
pub struct Overview {
    /// The name of each dedicated namespace's cluster, and whether it is silent.
    clusters: BTreeMap<String, (String, bool)>,
    /// The Subscriptions that have a row which is not ready.
    subscriptions_with_unready_rows: BTreeSet<Reference>,
    table: Table,
}

/// The least healthy rows, with counts that include the omitted rows.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Table {
    rows: Vec<Row>,
    total: usize,
    not_ready: usize,
    /// The rollouts that are not complete.
    rollouts: Vec<RolloutRow>,
}

#[derive(Debug, Serialize)]
struct RolloutRow {
    subscription: Reference,
    #[serde(flatten)]
    status: RolloutStatus,
}

/// One Subscription in one cluster. Without a dedicated namespace, it concerns the whole Subscription.
#[derive(Debug, Serialize)]
struct Row {
    subscription: Reference,
    namespace: String,
    cluster: String,
    state: Readiness,
    message: String,
}

impl Overview {
    /// Adds a ManagedCluster.
    pub fn add_cluster(&mut self, namespace: String, name: String, is_silent: bool) {
        self.clusters.insert(namespace, (name, is_silent));
    }

    /// Adds a row for a Base. A cluster without heartbeats is never shown as ready, because the stored status can be
    /// stale while the hub is down.
    pub fn add_base<S>(&mut self, Stored { metadata, status, .. }: Stored<S, BaseStatus>) {
        let Some(Origin { subscription, .. }) = Origin::of(&metadata.annotations) else { return };
        let (cluster, is_silent) = self.clusters.get(&metadata.namespace).cloned().unwrap_or((String::new(), true));
        let state = if is_silent { status.state.max(Readiness::Unknown) } else { status.state };
        if state != Readiness::Ready {
            self.subscriptions_with_unready_rows.insert(subscription.clone());
        }
        self.push(Row { subscription, namespace: metadata.namespace, cluster, state, message: status.message });
    }

    /// Adds a Subscription's rollout, and the Subscription itself if it is not ready for a reason that no Base shows.
    pub fn add_subscription<S>(&mut self, Stored { metadata, status, .. }: Stored<S, SubscriptionStatus>) {
        let rollout =
            status.rollout.filter(|it| it.phase != RolloutPhase::Complete && self.table.rollouts.len() < MAX_ROWS);
        self.table.rollouts.extend(rollout.map(|status| RolloutRow { subscription: metadata.reference(), status }));
        let ready = status.conditions.into_iter().find(|condition| condition.r#type == "Ready").unwrap_or_default();
        if ready.status != "True" && !self.subscriptions_with_unready_rows.contains(&metadata.reference()) {
            let state = if ready.reason == "Failed" { Readiness::Failed } else { Readiness::Unknown };
            self.push(Row {
                subscription: metadata.reference(),
                namespace: Default::default(),
                cluster: Default::default(),
                state,
                message: ready.message,
            });
        }
    }

    pub fn table(mut self) -> Table {
        self.keep_worst();
        self.table
    }

    fn push(&mut self, row: Row) {
        self.table.total += 1;
        self.table.not_ready += usize::from(row.state != Readiness::Ready);
        self.table.rows.push(row);
        if self.table.rows.len() >= 2 * MAX_ROWS {
            self.keep_worst();
        }
    }

    fn keep_worst(&mut self) {
        self.table.rows.sort_by_cached_key(|row| (Reverse(row.state), row.cluster.clone(), row.subscription.clone()));
        self.table.rows.truncate(MAX_ROWS);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::distribution::names::ORIGIN_ANNOTATION;
    use crate::distribution::planner::Metadata;

    #[test]
    fn truncated_table_keeps_failed_and_unresponsive_clusters_first() {
        let mut overview = Overview::default();
        let origin = json!({"subscription": {"name": "app"}, "uid": "", "generation": 1, "clusterUid": "", "base": ""});
        for index in 0..3 * MAX_ROWS {
            let namespace = index.to_string();
            let annotations = [(ORIGIN_ANNOTATION.into(), origin.to_string())].into();
            overview.add_cluster(namespace.clone(), namespace.clone(), index == 7);
            let state = if index == 2999 { Readiness::Failed } else { Readiness::Ready };
            let metadata = Metadata { namespace, annotations, ..Metadata::default() };
            overview.add_base(Stored {
                metadata,
                spec: Some(()),
                status: BaseStatus { state, ..BaseStatus::default() },
            });
        }
        let Table { rows, total, not_ready, .. } = overview.table();
        assert_eq!((rows.len(), total, not_ready), (MAX_ROWS, 3 * MAX_ROWS, 2));
        assert_eq!([&rows[0].cluster, &rows[1].cluster], ["2999", "7"]);
    }
}
