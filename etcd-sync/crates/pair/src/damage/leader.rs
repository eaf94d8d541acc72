//! Relies on the leader's record instead of the standby's history.
//!
//! A leader watches the standby all the time, and records the revision up to which it has examined the changes. It
//! renews that record when it is outdated. A command therefore waits for the record, and reads only the few revisions
//! after it.

use std::time::Duration;

use super::HistoryError;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::foreign::DamageKind;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::snapshot::ClusterSnapshot;
use tokio::time::{Instant, sleep};

use super::{History, REVISIONS_MAX};
use crate::record::ledgers::damaged_keys;
use crate::record::snapshot::read_snapshot;
use crate::undo_log;

/// The number of revisions by which the record may lag.
const LAG_MAX: Revision = 64;

/// The longest wait for a leader whose record does not advance. A leader checks its record every second.
const LEADER_WAIT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Whether the `recorded` revision is compacted, or lags too far behind `current`.
pub async fn is_record_outdated(
    standby: &Etcd,
    keys: &StateKeys,
    recorded: StandbyRevision,
    current: StandbyRevision,
) -> Result<bool, Error> {
    if recorded >= current {
        return Ok(false);
    }
    Ok(current - recorded > LAG_MAX || is_compacted(standby, keys, recorded).await?)
}

/// The revision up to which all damage is repaired or in the ledger.
pub(super) fn examined_revision(record: &ClusterSnapshot, checkpoint: &Checkpoint) -> StandbyRevision {
    let last_commit = record.checkpoint.committed_at();
    let mut examined = checkpoint.seen.max(record.repaired_revision.unwrap_or(StandbyRevision::ZERO));
    // The synchronizer's own revisions contain no changes by other clients.
    while checkpoint.own.contains(examined + 1) || last_commit == examined + 1 {
        examined += 1;
    }
    examined
}

pub(super) async fn is_compacted(standby: &Etcd, keys: &StateKeys, revision: StandbyRevision) -> Result<bool, Error> {
    undo_log::is_compacted(standby, keys, revision.max(StandbyRevision(1))).await
}

impl History<'_> {
    /// Whether a failover could rely on the monitor's result in `record`, because a scan would be complete. Usually that
    /// takes one round trip.
    pub async fn supports_result(&self, record: &ClusterSnapshot) -> Result<bool, HistoryError> {
        let Some(checkpoint) = record.known_checkpoint() else { return Ok(false) };
        let next = (examined_revision(record, checkpoint) + 1).min(record.revision);
        let (is_compacted, damaged) =
            tokio::try_join!(is_compacted(self.standby, self.keys, next), damaged_keys(self.standby, self.keys))?;
        let has_lost_keys = damaged.values().any(|damage| damage.touch != DamageKind::Edited);
        if !is_compacted && !has_lost_keys && record.revision - next <= REVISIONS_MAX {
            return Ok(true);
        }
        // A resync completes the history, but deletes the result.
        Ok(self.is_complete().await? && read_snapshot(self.standby, self.keys).await?.current_verdict().is_some())
    }

    /// Waits until the record is up to date. Returns false if no leader renews it.
    pub(super) async fn await_leader(&self) -> Result<bool, HistoryError> {
        let read_record = async || read_snapshot(self.standby, self.keys).await;
        let mut record = read_record().await?;
        let target = record.revision;
        let mut newest = 0;
        let mut advanced_at = Instant::now();
        loop {
            let Some(checkpoint) = record.checkpoint.get()? else { return Ok(false) };
            let is_examining =
                !record.candidates.is_empty() && record.role() == Role::Standby && checkpoint.phase == Phase::Streaming;
            if !is_examining {
                return Ok(false);
            }
            let recorded = examined_revision(&record, &checkpoint);
            let is_outdated = is_record_outdated(self.standby, self.keys, recorded, target).await;
            if !is_outdated? {
                return Ok(true);
            }
            if recorded > StandbyRevision(newest) {
                newest = recorded.get();
                advanced_at = Instant::now();
            } else if advanced_at.elapsed() > LEADER_WAIT {
                return Ok(false);
            }
            sleep(POLL_INTERVAL).await;
            record = read_record().await?;
        }
    }
}
