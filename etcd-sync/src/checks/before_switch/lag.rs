//! Checks that the standby catches up with the primary in time.

use std::time::{Duration, Instant};

use common_text::{age, ago, count};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::findings::{Check, Finding, Level, WarningId};
use etcd_sync_pair::record::snapshot::read_checkpoint;

use super::context::SwitchContext;
use super::facts::{Facts, LagFact};
use crate::checks::sources::etcds::StandbyFact;

/// How often the standby is asked whether it has caught up.
const LAG_INTERVAL: Duration = Duration::from_millis(100);

/// Waits up to `--max-lag` for the standby to reach the revision that the primary had at the start.
pub async fn gather(context: &SwitchContext<'_>) -> Option<LagFact> {
    let etcds = context.etcds().await;
    let pair = &context.pair;
    let primary = etcds.primary.as_ref().ok()?;
    let standby = etcds.standby.as_ref().ok()?;
    let checkpoint = etcds.streaming()?;
    let revisions = u64::try_from(primary.revision - checkpoint.revision).unwrap_or(0);
    let began = Instant::now();
    if reached(checkpoint, primary.revision) {
        return Some(LagFact { revisions, caught_up_in: Some(Duration::ZERO), waited: Duration::ZERO });
    }
    if standby.leader.is_none() || standby.paused.is_some() {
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

pub fn decide(facts: &Facts) -> Vec<Finding> {
    let check = Check::Lag;
    let Ok(standby) = &facts.standby else { return facts.standby_unreadable(check) };
    if let Err(why) = &facts.primary {
        let position = last_known(facts, standby);
        let evidence = format!("the lag cannot be measured: the primary does not answer ({why}){position}");
        let warning = WarningId::LagUnknown.about(&[&why, &position]);
        return vec![facts.expected_in_failover(check, warning, Level::Fail, evidence, facts.primary_down_remedy())];
    }
    let Some(lag) = facts.lag else {
        let warning = WarningId::NotStreaming.about(&[]);
        let evidence = "the lag cannot be measured: the standby is not consistent with any revision of the primary";
        let fix = "see the check `synchronizer`";
        return vec![facts.fail_unless_failover(check, warning, evidence, fix)];
    };
    let behind = count(lag.revisions, "revision");
    let Some(reached) = lag.caught_up_in.filter(|reached| *reached <= facts.limits.max_lag) else {
        let waited = age(lag.caught_up_in.unwrap_or(lag.waited));
        let (warning, evidence) = if lag.waited.is_zero() {
            (
                WarningId::BehindWithoutLeader.about(&[&behind]),
                format!("the standby is {behind} behind the primary, and no synchronizer is running"),
            )
        } else {
            (
                WarningId::NotCaughtUp.about(&[&behind, &waited]),
                format!("the standby is {behind} behind, and did not catch up within {waited}"),
            )
        };
        let fix = facts.remedy("check `etcd-sync status` and the synchronizer's log, or use a longer --max-lag");
        return vec![facts.fail_unless_failover(check, warning, evidence, fix)];
    };
    let evidence = match lag.revisions {
        0 => "the standby is caught up".to_owned(),
        _ => format!("the standby was {behind} behind, and caught up within {}", age(reached)),
    };
    if lag.revisions > facts.limits.max_lag_revisions {
        let fix = "the primary receives many writes. Stop the busiest writers before the switch";
        return vec![Finding::warn(check, WarningId::HighLag.about(&[&behind, &age(reached)]), evidence, fix)];
    }
    vec![Finding::pass(check, evidence)]
}

/// Describes the last recorded position, for use when the primary does not answer.
fn last_known(facts: &Facts, standby: &StandbyFact) -> String {
    let mut text = String::new();
    if let Some(checkpoint) = facts.checkpoint() {
        let revision = checkpoint.revision;
        let age = ago(facts.now_ms, checkpoint.at_ms);
        let applied = match (checkpoint.phase, revision, checkpoint.offset) {
            (Phase::Streaming, _, 0) => format!("The standby has all changes up to revision {revision}"),
            (Phase::Streaming, _, offset) => {
                let first = count(offset, "change");
                format!(
                    "The standby has all changes before revision {revision}, and the first {first} of that revision"
                )
            }
            (_, PrimaryRevision::ZERO, _) => "It is not known which changes the standby has".to_owned(),
            _ => format!("The standby has all changes up to revision {revision}, and some later ones"),
        };
        text.push_str(&format!(". {applied} (checkpoint written {age})"));
        if let Some(seen) = &standby.primary_contact {
            let lag_text = count((seen.revision - revision).max(0) as u64, "revision");
            text.push_str(&format!(". The primary was {lag_text} ahead of that {}", ago(facts.now_ms, seen.at_ms)));
        }
    }
    text
}

/// Whether all changes up to revision `head` are applied.
fn reached(checkpoint: &Checkpoint, head: PrimaryRevision) -> bool {
    let is_fully_applied = checkpoint.revision > head || (checkpoint.revision == head && checkpoint.offset == 0);
    checkpoint.phase == Phase::Streaming && is_fully_applied
}
