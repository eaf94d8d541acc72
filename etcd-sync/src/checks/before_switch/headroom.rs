//! Checks the time until the primary compacts past the checkpoint.

use std::time::{Duration, Instant};

use anyhow::Context;
use common_text::{age, count};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::findings::{Checked, Level, Report, WarningId};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::cluster::headroom;
use etcd_sync_pair::lag::Lag;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_checkpoint;

use super::SwitchObservation;
use super::context::SwitchContext;
use super::wording::RETRY;

/// The timeout for finding the compaction revision, which takes up to ten round trips.
const HISTORY_LIMIT: Duration = Duration::from_secs(8);
/// The number of revision readings from which the primary's write rate is estimated.
const WRITE_RATE_SAMPLES: u32 = 3;
const WRITE_RATE_INTERVAL: Duration = Duration::from_millis(500);

/// The history that the primary keeps before the checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryFact {
    /// The primary has compacted past the checkpoint.
    pub is_compacted: bool,
    /// Revisions until compaction passes the checkpoint.
    pub revisions: u64,
    /// The same distance as a time, at the current write rate. `None` if the primary is idle or has never compacted.
    pub time: Option<Duration>,
}

pub async fn read(context @ SwitchContext { options, pair, .. }: &SwitchContext<'_>) -> Result<HistoryFact, ReadError> {
    let find_compacted = async |known, checkpoint: PrimaryRevision| {
        let key = options.config.scope.covering_range().start;
        let found = headroom::find_compact_revision(&pair.primary, key, known, checkpoint.get()).await;
        found.context("the primary did not answer")
    };
    let measure = async {
        let mut checkpoint = context.etcds().await.streaming().context("the pair is not streaming")?.revision;
        let (write_rate, mut compacted) = tokio::try_join!(measure_write_rate(pair), find_compacted(0, checkpoint))?;
        if PrimaryRevision(compacted) > checkpoint {
            // Read the checkpoint again, because it may have advanced between the first read and the compaction.
            let again = read_checkpoint(&pair.standby, &pair.keys).await?.get()?;
            checkpoint = again.context("the pair is not streaming")?.revision;
            compacted = find_compacted(compacted, checkpoint).await?;
        }
        let (revisions, time) = write_rate.headroom(PrimaryRevision(compacted), checkpoint);
        anyhow::Ok(HistoryFact { is_compacted: PrimaryRevision(compacted) > checkpoint, revisions, time })
    };
    context.read(&[Side::Standby, Side::Primary], HISTORY_LIMIT, measure).await
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let history = report.require_or(&seen.history, |report, cause| {
        let evidence = format!("the primary's remaining history cannot be measured: {cause}");
        report.expected_in_failover(Level::Warn, WarningId::HeadroomUnknown.about(&[cause]), evidence, RETRY);
    })?;
    let revisions = count(history.revisions, "revision");
    if history.is_compacted {
        let evidence = "the primary has compacted past the checkpoint, so a resync is needed";
        let fix = "wait until the resync has ended and `etcd-sync status` says streaming";
        report.fail_unless_failover(WarningId::CheckpointCompacted.about(&[]), evidence, fix);
    } else if let Some(time) = history.time.filter(|time| *time < seen.limits.min_headroom).map(age) {
        report.warn(
            WarningId::LowHeadroom.about(&[&time, &revisions]),
            format!("at the current write rate, the primary compacts past the checkpoint in {time} ({revisions})"),
            "see the check `lag`. A resync during a switch would delay the switch",
        );
    }
    let time = history.time.map(|time| format!(" ({} at the current write rate)", age(time)));
    report.otherwise_pass(format!("the primary keeps {revisions} before the checkpoint{}", time.unwrap_or_default()));
    Ok(())
}

/// Samples the primary's revision to estimate its write rate.
async fn measure_write_rate(pair: &Pair) -> anyhow::Result<Lag> {
    let mut lag = Lag::default();
    let began = Instant::now();
    for reading in 0..WRITE_RATE_SAMPLES {
        if reading > 0 {
            tokio::time::sleep(WRITE_RATE_INTERVAL).await;
        }
        let head = PrimaryRevision(pair.primary.identity().await?.revision);
        lag.record_head(began.elapsed(), head);
    }
    Ok(lag)
}
