//! Copies the differences with an embedded synchronizer, and runs the final comparison.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use common_runtime::retry::{self, Retryable};
use common_runtime::{Shutdown, ShutdownGuard};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::link::state::{Condition, Phase};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_daemon::flags::RunConfig;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::cluster::space::PROMOTION_RESERVE_PERCENT;
use etcd_sync_pair::compare::exact::KnownEqual;
use etcd_sync_pair::compare::timed::compare;
use etcd_sync_pair::record::links::is_streaming;
use etcd_sync_pair::record::snapshot::read_snapshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tracing::info;

use super::Rejoin;
use super::differences::VALUES_PAGE;
use super::flags::RejoinOptions;
use super::plan::{Baseline, FinalComparison};
use crate::checks::check_copy;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The command waits for a checkpoint, which only this interval writes on an idle link.
const CHECKPOINT_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// Pauses that last this long in all need the operator. A copy that keeps running into the same pause clears it in between.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(20);

/// The maximum attempts of the final comparison. The synchronizer may still be repairing deletions by the standby's
/// controllers.
const COMPARISONS_MAX: u32 = 6;
const COMPARISON_INTERVAL: Duration = Duration::from_secs(5);

/// How long to wait for a synchronizer with `--follow-roles` to read the roles, restart and win the election.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(8);

/// A synchronizer embedded in this process. It joins the same election as any other.
#[derive(Debug)]
pub struct Synchronizer {
    task: JoinHandle<Result<(), etcd_sync_daemon::RunError>>,
    shutdown_guard: ShutdownGuard,
}

impl Synchronizer {
    pub fn start(rejoin: &Rejoin, stop: &Shutdown) -> Result<Synchronizer> {
        let RejoinOptions { holder, mut settings, allow_unproved_encryption, .. } = rejoin.options.clone();
        // The plan has checked the space against this reserve, so the copy must not pause earlier.
        settings.standby_quota_reserve = settings.standby_quota_reserve.min(PROMOTION_RESERVE_PERCENT);
        settings.checkpoint_interval = settings.checkpoint_interval.min(CHECKPOINT_INTERVAL_MAX);
        let run = RunConfig::embedded(holder, settings, allow_unproved_encryption);
        let (shutdown_guard, stop) = stop.child();
        let task = tokio::spawn(etcd_sync_daemon::run_embedded(rejoin.config, run, check_copy, stop)?);
        Ok(Synchronizer { task, shutdown_guard })
    }

    /// Stops the synchronizer, and releases its leadership.
    pub async fn stop(self) -> Result<()> {
        drop(self.shutdown_guard);
        Ok(common_runtime::task::output(self.task.await).await?)
    }
}

impl Rejoin<'_> {
    /// Waits until the old primary has reached the new primary's current revision. Returns the revision reached, and
    /// whether another synchronizer is running.
    pub(super) async fn converge(&self, synchronizer: &Synchronizer) -> Result<(PrimaryRevision, bool)> {
        let target = self.pair.primary.identity().await;
        let target = target.with_context(|| format!("the {} cannot be read", self.terms.source))?.revision;
        let deadline = Instant::now() + self.options.timeout;
        let mut paused_for: HashMap<String, Duration> = HashMap::new();
        let mut polled_at = Instant::now();
        loop {
            let record = (|| read_snapshot(&self.pair.standby, &self.pair.keys))
                .retry(retry::constant(POLL_INTERVAL))
                .when(|error| error.is_transient() && Instant::now() < deadline && !synchronizer.task.is_finished())
                .notify(|error, _| info!(%error, "the standby does not respond; retrying"))
                .await;
            if synchronizer.task.is_finished() {
                bail!("the embedded synchronizer stopped. Run this command again to continue");
            }
            let record = record.context("the standby cannot be read (run this command again to continue)")?;
            let others = record.candidates.iter().any(|candidate| candidate.holder != self.options.holder);
            if let Some(checkpoint) = record.checkpoint.get()?
                && checkpoint.phase == Phase::Streaming
                && checkpoint.revision >= PrimaryRevision(target)
                && checkpoint.offset == 0
                && !checkpoint.pods.is_restarting
            {
                return Ok((checkpoint.revision, others));
            }
            let elapsed = std::mem::replace(&mut polled_at, Instant::now()).elapsed();
            if let Some(Condition { paused: reason, .. }) = record.condition {
                let total = paused_for.entry(reason.clone()).and_modify(|total| *total += elapsed).or_default();
                if *total > PAUSE_TIMEOUT {
                    bail!("the copy is paused: {reason}. Fix the cause, then run this command again");
                }
            }
            if Instant::now() > deadline {
                bail!(
                    "the copy took longer than --timeout {:?}. Run this command again to continue",
                    self.options.timeout
                );
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether a synchronizer with `--follow-roles` starts streaming within a few seconds. It waits until the run is
    /// closed and the embedded synchronizer has stopped.
    pub(super) async fn hand_over(&self) -> bool {
        let streams = async {
            while !read_snapshot(&self.pair.standby, &self.pair.keys).await.is_ok_and(|record| is_streaming(&record)) {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(HANDOVER_TIMEOUT, Box::pin(streams)).await.is_ok()
    }

    /// Lists the other candidates in the election.
    pub(super) async fn other_candidates(&self) -> Result<Vec<String>> {
        let record =
            read_snapshot(&self.pair.standby, &self.pair.keys).await.context("cannot list the other synchronizers")?;
        let holders = record.candidates.into_iter().map(|candidate| candidate.holder);
        Ok(holders.filter(|holder| *holder != self.options.holder).collect())
    }

    /// Compares everything, values included, while the synchronizer runs. If few keys have differed, it does not read the
    /// values again that the last walk has found equal, unless they have changed. Those that have begun to wait are
    /// read only from the standby.
    pub(super) async fn run_final_comparison(&self) -> Result<FinalComparison> {
        let Rejoin { config, options, pair, encryption, .. } = self;
        let context = "cannot verify that the standby has all keys";
        let mut baseline = self.baseline.take().filter(Baseline::covers_most_keys);
        if let Some(baseline) = &mut baseline {
            let prefix = &pair.keys.waiting_prefix;
            let entries = Scan::values(&pair.standby, [KeyRange::prefix(prefix)], VALUES_PAGE);
            let record = |entry: KeyValue| baseline.record_waiting(&entry.key[prefix.len()..], &entry);
            entries.for_each(record).await.context(context)?;
        }
        let is_equal = baseline.map(|baseline| move |new: &KeyValue, old: Revision| baseline.is_equal(new, old));
        let known = is_equal.as_ref().map(|is_equal| is_equal as KnownEqual);
        let mut tries = 0;
        loop {
            tries += 1;
            let report =
                compare(pair, &config.scope, encryption, known.is_none(), known, options.timeout, context).await?;
            let revision = report.at.primary_revision;
            if report.complete() {
                return Ok(FinalComparison::Complete { revision, compared: report.compared });
            }
            let missed = report.missed.count;
            let mismatched = report.mismatched.count + report.unproved;
            if tries == COMPARISONS_MAX {
                return Ok(FinalComparison::Differs { revision, missed, mismatched });
            }
            info!(missed, mismatched, "the clusters still differ; comparing again");
            sleep(COMPARISON_INTERVAL).await;
        }
    }
}
