//! Reads the [`Observation`] of a pair.

use std::time::Duration;

use common_etcd::{Error, Etcd};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{KeyRange, printable};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::journal::Run;
use etcd_sync_model::observation::{Clusters, Observation, ObservedCluster};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::situation::OpenRun;
use etcd_sync_model::status::Head;

use crate::cluster::read::has_any;
use crate::pair::Pair;
use crate::read::read_within;
use crate::record::role::demotion;
use crate::record::snapshot::read_snapshot;

/// A cluster that gives no first answer within this time counts as down, so that an outage delays no report.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The limit for reading a record, which takes a few round trips.
pub const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads both clusters with the usual time limits.
pub async fn observe(pair: &Pair) -> Observation {
    // With several members, allow more time, because the client may first try an unresponsive one.
    let limit = if pair.standby.addresses().len() > 1 { ANSWER_TIMEOUT + RECORD_TIMEOUT } else { ANSWER_TIMEOUT };
    Box::pin(observe_within(pair, limit, RECORD_TIMEOUT)).await
}

/// Reads both clusters. `standby_limit` applies to the standby's first answer, and `record_limit` to each record.
pub async fn observe_within(pair: &Pair, standby_limit: Duration, record_limit: Duration) -> Observation {
    let ((head, primary), (_, standby)) = tokio::join!(
        Box::pin(read_if_up(&pair.primary, &pair.keys, ANSWER_TIMEOUT, record_limit)),
        Box::pin(read_if_up(&pair.standby, &pair.keys, standby_limit, record_limit))
    );
    complete(pair, head, Sides { primary, standby }, record_limit).await
}

/// Completes the readings of both clusters with the facts that depend on both.
pub async fn complete(pair: &Pair, head: Result<Head, ReadError>, clusters: Clusters, limit: Duration) -> Observation {
    let mut observed = Observation { clusters, head, demotion: None, now_ms: now_ms() };
    // The checkpoint may have passed the head meanwhile. Only a later answer shows that the primary is really behind.
    let lag = observed.record(Side::Standby).zip(observed.head.as_ref().ok()).and_then(|(at, head)| at.lag(*head));
    if lag.is_some_and(|lag| lag < 0) {
        observed.head = read_head(&pair.primary, ANSWER_TIMEOUT).await;
    }
    for side in Side::BOTH {
        let roles = [side, side.other()].map(|side| observed.cluster(side).map(ObservedCluster::role));
        if let [Some(Role::Standby), Some(Role::Demoted { token })] = roles {
            match read_within(limit, demotion(pair.etcd(side), &pair.keys, &token)).await {
                Ok(demotion) => observed.demotion = Some(demotion),
                Err(error) => *observed.clusters.get_mut(side) = Err(error),
            }
        }
    }
    observed
}

/// Reads a cluster's ID and its newest revision.
pub async fn read_head(etcd: &Etcd, limit: Duration) -> Result<Head, ReadError> {
    let identity = read_within(limit, etcd.identity()).await?;
    Ok(Head { cluster: identity.cluster_id, revision: PrimaryRevision(identity.revision) })
}

/// Reads one cluster, without a time limit of its own.
pub async fn read_cluster(etcd: &Etcd, keys: &StateKeys) -> Result<ObservedCluster, Error> {
    let (identity, record) = tokio::try_join!(etcd.identity(), read_snapshot(etcd, keys))?;
    let open_run = match &record.open_run {
        Some(open) => Some(read_open_run(etcd, keys, &printable(&open.value)).await?),
        None => None,
    };
    Ok(ObservedCluster { id: identity.cluster_id, record, open_run })
}

/// Whether the configured primary is really a standby of the configured standby, with a running synchronizer.
pub async fn is_replicating_in_reverse(Pair { primary, standby, keys }: &Pair) -> Result<bool, Error> {
    let (this, other) = tokio::try_join!(read_cluster(standby, keys), read_cluster(primary, keys))?;
    Ok(this.is_followed_by(&other))
}

async fn read_if_up(
    etcd: &Etcd,
    keys: &StateKeys,
    answer_limit: Duration,
    record_limit: Duration,
) -> (Result<Head, ReadError>, Result<ObservedCluster, ReadError>) {
    match read_head(etcd, answer_limit).await {
        Ok(head) => (Ok(head), read_within(record_limit, read_cluster(etcd, keys)).await),
        Err(error) => (Err(error.clone()), Err(error)),
    }
}

async fn read_open_run(etcd: &Etcd, keys: &StateKeys, id: &str) -> Result<OpenRun, Error> {
    let key = keys.journal_entry(id);
    let lock_holders = vec![KeyRange::prefix(&keys.runner_prefix)];
    let ((entry, _), is_executing) = tokio::try_join!(etcd.get(&key), has_any(etcd, lock_holders))?;
    let command = entry.and_then(|entry| Run::decode(&entry.value).ok()).map(|run| run.command);
    Ok(OpenRun { command, is_executing })
}
