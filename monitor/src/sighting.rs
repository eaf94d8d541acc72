//! Records the monitor's contact with the primary while the leader records none, and the primary's new members.
//!
//! A failover must not take the primary for dead because only the synchronizer is cut off from it. The monitor writes as
//! often as an idle leader would.

use std::time::{Duration, Instant};

use common_etcd::Error;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::sighting::SIGHTING_INTERVAL_MS;
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_model::status::Head;
use etcd_sync_model::verdict::CheckRecord;
use etcd_sync_pair::observe::{ANSWER_TIMEOUT, read_head};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::record::addresses::add_members;
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_pair::sighting;
use tokio::time::sleep;
use tracing::debug;

use crate::flags::MonitorConfig;

const INTERVAL: Duration = Duration::from_millis(SIGHTING_INTERVAL_MS);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A leader that has contact writes more often than this.
const LEADER_QUIET_MAX: Duration = Duration::from_secs(7);

/// Starts the tasks.
pub fn start(pair: &Pair, config: &MonitorConfig) {
    tokio::spawn(record_members(pair.clone(), config.shared.primary.endpoints().to_vec()));
    tokio::spawn(record_contacts(pair.clone()));
}

async fn record_members(pair: Pair, endpoints: Vec<String>) {
    loop {
        if let Err(error) = add_members(&pair, &endpoints).await {
            debug!(%error, "the primary's members are not recorded");
        }
        sleep(INTERVAL).await;
    }
}

async fn record_contacts(pair: Pair) {
    let mut last_write = None;
    // The monitor's own clock measures the leader's quiet time, because the clocks of two hosts may differ.
    let mut due = Instant::now();
    loop {
        sleep(POLL_INTERVAL).await;
        let Ok(written) = read_within(INTERVAL, last_write_of_leader(&pair)).await else { continue };
        if last_write.replace(written) != Some(written) {
            due = Instant::now() + LEADER_QUIET_MAX;
        } else if Instant::now() >= due {
            // The next poll may come just after the interval has ended.
            due = Instant::now() + INTERVAL - POLL_INTERVAL / 2;
            if let Err(error) = look(&pair).await {
                debug!(%error, "the contact with the primary is not recorded");
            }
        }
    }
}

async fn last_write_of_leader(Pair { standby, keys, .. }: &Pair) -> Result<Revision, Error> {
    let reply = standby.get_all([&keys.primary_contact, &keys.checkpoint, &keys.copied].map(Clone::clone)).await?;
    Ok(reply.gets.iter().flatten().map(|stored| stored.mod_revision).max().unwrap_or(0))
}

async fn look(pair: &Pair) -> Result<(), ReadError> {
    let record = read_within(INTERVAL, read_snapshot(&pair.standby, &pair.keys)).await?;
    if matches!(record.role(), Role::Primary | Role::Demoted { .. }) {
        return read_within(INTERVAL, Box::pin(sighting::record_rival(pair))).await;
    }
    let is_in_reserve = record.condition.as_ref().is_some_and(|pause| pause.reason == PauseReason::QuotaReserve);
    if record.role() != Role::Standby || is_in_reserve {
        return Ok(());
    }
    let head = read_head(&pair.primary, ANSWER_TIMEOUT).await?;
    if record.known_checkpoint().is_none_or(|checkpoint| checkpoint.primary != head.cluster) {
        return Ok(());
    }
    read_within(INTERVAL, store(pair, &record, head)).await
}

async fn store(pair: &Pair, record: &ClusterSnapshot, head: Head) -> Result<(), Error> {
    match (sighting::store(pair, &sighting::repeated(head)).await, record.current_verdict()) {
        // The monitor's user may be limited to the key of its result. A write of that key shows the contact too.
        // A result can be large, so this needs a leader that watches the quota.
        (Err(Error::PermissionDenied { .. }), Some(verdict)) if !record.candidates.is_empty() => {
            let key = pair.keys.verdict.clone();
            let unchanged = Compare::ModRevision { key: key.clone(), revision: record.verdict.mod_revision() };
            let value = CheckRecord { primary_head: head.revision, ..verdict }.encode();
            let success = vec![Op::Put { key, value, lease: 0 }];
            let txn = Txn { compares: vec![is_standby(&pair.keys), unchanged], success, failure: vec![] };
            pair.standby.txn(txn).await.map(drop).map_err(|failure| failure.error().clone())
        }
        (stored, _) => stored,
    }
}
