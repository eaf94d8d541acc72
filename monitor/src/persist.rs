//! Stores the last comparison result in the standby's etcd, so that it survives a restart.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_model::compare::check::CheckReport;
use etcd_sync_model::verdict::CheckRecord;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_snapshot;
use tracing::warn;

/// Stores comparison results in the standby. A failure is logged once.
#[derive(Default)]
pub struct ResultWriter {
    /// The last write failed, and the failure was logged.
    failed: AtomicBool,
}

impl ResultWriter {
    /// Whether the last write has failed.
    pub fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Relaxed)
    }

    /// Stores the result of a key comparison if it has changed or the stored one is getting old.
    pub async fn store(&self, pair: &Pair, report: &CheckReport, ended_ms: UnixMs) {
        let stored = store(pair, report, ended_ms).await;
        if let Err(error) = &stored
            && !self.failed.swap(true, Ordering::Relaxed)
        {
            warn!(
                error = format!("{error:#}"),
                key = printable(&pair.keys.verdict),
                "the last verdict cannot be saved in the standby's etcd, so the pair is not protected. \
                 Allow its etcd user to write this key (docs/security.md)"
            );
        }
        // A skipped write does not prove that writing works again.
        if matches!(stored, Ok(true)) {
            self.failed.store(false, Ordering::Relaxed);
        }
    }
}

/// Stores the result if it is due and the standby has room, and returns whether a write was sent.
async fn store(pair: &Pair, report: &CheckReport, ended_ms: UnixMs) -> Result<bool> {
    let record = read_snapshot(&pair.standby, &pair.keys).await.context("the standby's record cannot be read")?;
    let Some((checkpoint, at)) = record.checkpoint.entry().zip(record.checkpoint.get()?) else { return Ok(false) };
    let Some(role) = &record.role_entry else { return Ok(false) };
    let verdict = CheckRecord::of(report, at.primary, ended_ms);
    let is_in_reserve = record.condition.as_ref().is_some_and(|pause| pause.reason == PauseReason::QuotaReserve);
    if is_in_reserve || !verdict.is_due(record.current_verdict().as_ref()) {
        return Ok(false);
    }
    // Skip the write if the role has changed or a copy has run since the comparison. The next one follows soon.
    if let Some(txn) = verdict.store_txn(&pair.keys, role, checkpoint, record.copied.as_ref()) {
        pair.standby.txn(txn).await?;
        return Ok(true);
    }
    Ok(false)
}
