//! Checks the time until the primary compacts past the checkpoint.

use std::time::{Duration, Instant};

use common_text::{age, count};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::findings::{Check, Finding, Level, WarningId};
use etcd_sync_pair::cluster::headroom;
use etcd_sync_pair::lag::Lag;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_checkpoint;

use super::context::SwitchContext;
use super::facts::Facts;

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

pub async fn gather(context: &SwitchContext<'_>) -> Option<HistoryFact> {
    let etcds = context.etcds().await;
    let pair = &context.pair;
    let scope = &context.options.config.scope;
    etcds.primary.as_ref().ok()?;
    let mut checkpoint = etcds.streaming()?.revision;
    let key = scope.covering_range().start;
    let measure = async {
        let (write_rate, compacted) = tokio::join!(
            measure_write_rate(pair),
            headroom::find_compact_revision(&pair.primary, key.clone(), 0, checkpoint.get())
        );
        let mut compacted = compacted?;
        if PrimaryRevision(compacted) > checkpoint {
            // Read the checkpoint again, because it may have advanced between the first read and the compaction.
            checkpoint = read_checkpoint(&pair.standby, &pair.keys).await.ok()?.known()?.revision;
            compacted = headroom::find_compact_revision(&pair.primary, key, compacted, checkpoint.get()).await?;
        }
        let (revisions, time) = write_rate.headroom(PrimaryRevision(compacted), checkpoint);
        Some(HistoryFact { is_compacted: PrimaryRevision(compacted) > checkpoint, revisions, time })
    };
    tokio::time::timeout(HISTORY_LIMIT, measure).await.ok()?
}

pub fn decide(facts: &Facts, history: Option<HistoryFact>) -> Vec<Finding> {
    let check = Check::Headroom;
    let Some(history) = history else {
        let reason_text = match (&facts.standby, &facts.primary) {
            (Err(_), _) => "the standby does not answer",
            (_, Err(_)) => "the primary does not answer",
            _ => "the primary did not answer in time, or the pair is not streaming",
        };
        let warning = WarningId::HeadroomUnknown.about(&[&reason_text]);
        let evidence = format!("the primary's remaining history cannot be measured: {reason_text}");
        let fix = "fix the cause, then run the command again";
        return vec![facts.expected_in_failover(check, warning, Level::Warn, evidence, fix)];
    };
    if history.is_compacted {
        let warning = WarningId::CheckpointCompacted.about(&[]);
        let evidence = "the primary has compacted past the checkpoint, so a resync is needed";
        let fix = "wait until the resync has ended and `etcd-sync status` says streaming";
        return vec![facts.fail_unless_failover(check, warning, evidence, fix)];
    }
    let revisions = count(history.revisions, "revision");
    match history.time {
        Some(time) if time < facts.limits.min_headroom => vec![Finding::warn(
            check,
            WarningId::LowHeadroom.about(&[&age(time), &revisions]),
            format!(
                "at the current write rate, the primary compacts past the checkpoint in {} ({revisions})",
                age(time)
            ),
            "see the check `lag`. A resync during a switch would delay the switch",
        )],
        Some(time) => {
            vec![Finding::pass(
                check,
                format!(
                    "the primary keeps {revisions} before the checkpoint ({} at the current write rate)",
                    age(time)
                ),
            )]
        }
        None => vec![Finding::pass(check, format!("the primary keeps {revisions} before the checkpoint"))],
    }
}

/// Samples the primary's revision to estimate its write rate.
async fn measure_write_rate(pair: &Pair) -> Lag {
    let mut lag = Lag::default();
    let began = Instant::now();
    for reading in 0..WRITE_RATE_SAMPLES {
        if reading > 0 {
            tokio::time::sleep(WRITE_RATE_INTERVAL).await;
        }
        if let Ok(identity) = pair.primary.identity().await {
            lag.record_head(began.elapsed(), PrimaryRevision(identity.revision));
        }
    }
    lag
}
