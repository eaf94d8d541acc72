//! Records the revision up to which the standby's history is examined, so that later scans can start there.

use std::time::Duration;

use super::error::RepairError;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_pair::damage::{History, is_record_outdated};
use tokio::time::Instant;

/// How often to write a record that is not outdated. It must stay ahead of kube-apiserver's compaction even if this
/// replica fails.
const RECORD_INTERVAL: Duration = Duration::from_secs(60);

/// Minimum time between two checks of whether the record is outdated.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct PositionRecorder {
    recorded: StandbyRevision,
    written_at: Option<Instant>,
    checked_at: Option<Instant>,
}

impl PositionRecorder {
    /// Starts at a revision that is known to be examined. The first call of [`Self::record_if_due`] stores it.
    pub(super) fn new(examined: StandbyRevision) -> Self {
        PositionRecorder { recorded: examined, ..PositionRecorder::default() }
    }

    pub(super) async fn record_if_due(
        &mut self,
        history: &History<'_>,
        examined: StandbyRevision,
    ) -> Result<(), RepairError> {
        if self.checked_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return Ok(());
        }
        self.checked_at = Some(Instant::now());
        let History { standby, keys, .. } = history;
        let is_periodic = self.written_at.is_none_or(|at| at.elapsed() >= RECORD_INTERVAL);
        if !is_periodic && !is_record_outdated(standby, keys, self.recorded, examined).await? {
            return Ok(());
        }
        let examined = examined.max(self.recorded);
        let success = vec![Op::Put { key: keys.repaired.clone(), value: examined.to_string().into(), lease: 0 }];
        standby.txn(Txn { compares: vec![is_standby(keys)], success, failure: vec![] }).await?;
        self.recorded = examined;
        self.written_at = Some(Instant::now());
        Ok(())
    }
}
