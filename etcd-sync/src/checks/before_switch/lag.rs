//! Checks that the standby catches up with the primary in time.

use std::time::{Duration, Instant};

use common_text::{UnixMs, age, ago, count};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::findings::{Checked, Level, Report, WarningId};
use etcd_sync_pair::record::snapshot::read_checkpoint;

use super::SwitchObservation;
use super::context::SwitchContext;
use crate::checks::sources::etcds::StandbyFact;

/// How often the standby is asked whether it has caught up.
const LAG_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LagFact {
    /// The lag at the start of the measurement.
    pub revisions: u64,
    /// The time taken to apply those revisions. `None` if the wait ended first.
    pub caught_up_in: Option<Duration>,
    pub waited: Duration,
}

/// Waits up to `--max-lag` for the standby to reach the revision that the primary had at the start.
pub async fn read(context: &SwitchContext<'_>) -> Option<LagFact> {
    let etcds = context.etcds().await;
    let pair = context.pair;
    let primary = etcds.primary.as_ref().ok()?;
    let standby = etcds.standby.as_ref().ok()?;
    let checkpoint = etcds.streaming()?;
    let revisions = u64::try_from(primary.revision - checkpoint.revision).unwrap_or(0);
    let began = Instant::now();
    if reached(checkpoint, primary.revision) {
        return Some(LagFact { revisions, caught_up_in: Some(Duration::ZERO), waited: Duration::ZERO });
    }
    if standby.record.candidates.is_empty() || standby.record.condition.is_some() {
        return Some(LagFact { revisions, caught_up_in: None, waited: Duration::ZERO });
    }
    let wait = async {
        loop {
            tokio::time::sleep(LAG_INTERVAL).await;
            // A failed read counts as no progress.
            let Ok(checkpoint) = read_checkpoint(&pair.standby, &pair.keys).await else { continue };
            if checkpoint.known().is_some_and(|checkpoint| reached(&checkpoint, primary.revision)) {
                return began.elapsed();
            }
        }
    };
    let reached = tokio::time::timeout(context.options.readiness.limits.max_lag, wait).await.ok();
    Some(LagFact { revisions, caught_up_in: reached, waited: began.elapsed() })
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let standby = seen.standby_or_fail(report)?;
    report.require_or(&seen.primary, |report, cause| {
        let position = last_known(standby, seen.now_ms).unwrap_or_default();
        let evidence = format!("the lag cannot be measured: the primary does not answer ({cause}){position}");
        let warning = WarningId::LagUnknown.about(&[cause, &position]);
        report.expected_in_failover(Level::Fail, warning, evidence, seen.primary_down_remedy());
    })?;
    let Some(lag) = seen.lag else {
        let evidence = "the lag cannot be measured: the standby is not consistent with any revision of the primary";
        report.fail_unless_failover(WarningId::NotStreaming.about(&[]), evidence, "see the check `synchronizer`");
        return Ok(());
    };
    let behind = count(lag.revisions, "revision");
    let time = age(lag.caught_up_in.unwrap_or(lag.waited));
    let caught_up = format!("the standby was {behind} behind, and caught up within {time}");
    let fix = seen.remedy("check `etcd-sync status` and the synchronizer's log, or use a longer --max-lag");
    if lag.caught_up_in.is_none() && lag.waited.is_zero() {
        let evidence = format!("the standby is {behind} behind the primary, and no synchronizer is running");
        report.fail_unless_failover(WarningId::BehindWithoutLeader.about(&[&behind]), evidence, fix);
    } else if lag.caught_up_in.is_none_or(|time| time > seen.limits.max_lag) {
        let evidence = format!("the standby is {behind} behind, and did not catch up within {time}");
        report.fail_unless_failover(WarningId::NotCaughtUp.about(&[&behind, &time]), evidence, fix);
    } else if lag.revisions > seen.limits.max_lag_revisions {
        let fix = "the primary receives many writes. Stop the busiest writers before the switch";
        report.warn(WarningId::HighLag.about(&[&behind, &time]), caught_up, fix);
    } else {
        report.pass(if lag.revisions == 0 { "the standby is caught up" } else { &caught_up });
    }
    Ok(())
}

/// Describes the last recorded position, for use when the primary does not answer.
fn last_known(standby: &StandbyFact, now_ms: UnixMs) -> Option<String> {
    let checkpoint = standby.checkpoint()?;
    let revision = checkpoint.revision;
    let applied = match (checkpoint.phase, revision, checkpoint.offset) {
        (Phase::Streaming, _, 0) => format!("The standby has all changes up to revision {revision}"),
        (Phase::Streaming, _, offset) => {
            let first = count(offset, "change");
            format!("The standby has all changes before revision {revision}, and the first {first} of that revision")
        }
        (_, PrimaryRevision::ZERO, _) => "It is not known which changes the standby has".to_owned(),
        _ => format!("The standby has all changes up to revision {revision}, and some later ones"),
    };
    let mut text = format!(". {applied} (checkpoint written {})", ago(now_ms, checkpoint.at_ms));
    if let Some(contact) = &standby.record.primary_contact {
        let lag = count((contact.revision - revision).max(0) as u64, "revision");
        text += &format!(". The primary was {lag} ahead of that {}", ago(now_ms, contact.at_ms));
    }
    Some(text)
}

/// Whether all changes up to revision `head` are applied.
fn reached(checkpoint: &Checkpoint, head: PrimaryRevision) -> bool {
    let is_fully_applied = checkpoint.revision > head || (checkpoint.revision == head && checkpoint.offset == 0);
    checkpoint.phase == Phase::Streaming && is_fully_applied
}
