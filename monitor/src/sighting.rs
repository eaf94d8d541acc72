//! Records the monitor's contact with the primary while the leader records none, and the primary's new members.
//!
//! A failover must not take the primary for dead because only the synchronizer is cut off from it. The monitor writes as
//! often as an idle leader would.

use std::sync::Arc;
use std::time::{Duration, Instant};

use common_etcd::Error;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::sighting::{SIGHTING_INTERVAL_MS, Sighting};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_model::status::{Head, ReadError};
use etcd_sync_model::verdict::CheckRecord;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::addresses::add_members;
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_pair::sighting;
use etcd_sync_pair::status::{ANSWER_TIMEOUT, answer_within};
use tokio::time::sleep;
use tracing::debug;

use crate::flags::MonitorConfig;

const INTERVAL: Duration = Duration::from_millis(SIGHTING_INTERVAL_MS);

/// A leader that has contact writes more often than this.
const LEADER_QUIET_MAX: Duration = Duration::from_secs(8);

/// Runs until it is dropped.
pub async fn run(pair: Pair, config: Arc<MonitorConfig>) {
    let mut leader = LeaderActivity { last_write: StandbyRevision::ZERO, since: Instant::now() };
    loop {
        let began = Instant::now();
        let add_members = add_members(&pair, config.shared.primary.endpoints());
        let (added, seen) = tokio::join!(answer_within(ANSWER_TIMEOUT, add_members), look(&pair, &mut leader));
        if let Some(error) = added.err().or(seen.err()) {
            debug!(%error, "the contact with the primary is not recorded");
        }
        sleep(INTERVAL.saturating_sub(began.elapsed())).await;
    }
}

/// The leader's last write, and the moment at which the monitor first saw it. The clocks of two hosts may differ.
struct LeaderActivity {
    last_write: StandbyRevision,
    since: Instant,
}

impl LeaderActivity {
    fn is_quiet(&mut self, record: &ClusterSnapshot) -> bool {
        let last_write = record.last_write().max(record.contact_revision);
        if std::mem::replace(&mut self.last_write, last_write) != last_write {
            self.since = Instant::now();
        }
        self.since.elapsed() >= LEADER_QUIET_MAX
    }
}

async fn look(pair: &Pair, leader: &mut LeaderActivity) -> Result<(), ReadError> {
    let record = answer_within(INTERVAL, read_snapshot(&pair.standby, &pair.keys)).await?;
    let is_in_reserve = record.condition.as_ref().is_some_and(|pause| pause.reason == PauseReason::QuotaReserve);
    if !leader.is_quiet(&record) || record.role() != Role::Standby || is_in_reserve {
        return Ok(());
    }
    let identity = answer_within(ANSWER_TIMEOUT, pair.primary.identity()).await?;
    if record.checkpoint.known().is_none_or(|checkpoint| checkpoint.primary != identity.cluster_id) {
        return Ok(());
    }
    let head = Head { cluster: identity.cluster_id, revision: PrimaryRevision(identity.revision) };
    answer_within(INTERVAL, store(pair, &record, head)).await
}

async fn store(pair: &Pair, record: &ClusterSnapshot, head: Head) -> Result<(), Error> {
    let seen = Sighting {
        format: Sighting::FORMAT,
        primary: head.cluster,
        revision: Some(head.revision),
        at_ms: now_ms(),
        is_repeated: true,
    };
    match (sighting::store(pair, &seen).await, record.current_verdict()) {
        // The monitor's user may be limited to the key of its result. A write of that key shows the contact too.
        (Err(Error::PermissionDenied { .. }), Some(verdict)) => {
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
