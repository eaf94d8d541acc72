//! Checks that both clusters still have the histories that the record describes.

use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::approval::{Evidence, Topic};
use etcd_sync_core::link::history::{Contradiction, HistoryComparison, compare_with_record};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

use super::{SessionRefusal, Start, Trust};

pub(super) struct VerifiedHistory {
    /// The primary's revisions can be compared with the record's.
    pub(super) is_comparable: bool,
    pub(super) trust: Trust,
}

/// Compares both clusters' histories with the record. Refuses a different history unless it is approved.
pub(super) fn verify_history(
    start: &Start,
    recorded: &Checkpoint,
    cluster: ClusterId,
) -> Result<VerifiedHistory, SessionRefusal> {
    let facts = &start.history;
    let approval_for = |topic| facts.approval_for(topic, cluster, start.now.unix_ms);
    if let Some(contradiction) = facts.standby.contradiction
        && approval_for(Topic::StandbyRestored).is_none()
        && !facts.is_in_new_band(start.now.unix_ms)
    {
        let from = common_text::moment(recorded.at_ms);
        return Err(if facts.standby.proved {
            SessionRefusal::StandbyRestored { contradiction, from }
        } else {
            SessionRefusal::HistoryInDoubt { side: Side::Standby, contradiction }
        });
    }
    if recorded.primary != cluster {
        return match approval_for(Topic::OtherPrimary) {
            Some(_) => Ok(VerifiedHistory { is_comparable: false, trust: Trust::FULL }),
            None => Err(SessionRefusal::OtherPrimary { recorded: recorded.primary, found: cluster.to_owned() }),
        };
    }
    let by_keys = match &facts.record {
        Some(record) if record.primary == cluster => compare_with_record(record, &facts.observed_keys),
        _ => HistoryComparison::Unknown,
    };
    let comparison = match (start.witness_recognized, by_keys) {
        // A conflict outranks the witness, because two histories may have deleted the witness key at the same revision.
        (_, another @ HistoryComparison::Different(_)) => another,
        (Some(true), _) => {
            HistoryComparison::Same { revision: recorded.revision, standby_revision: StandbyRevision::MAX }
        }
        (_, by_keys) => by_keys,
    };
    if let Some(evidence) = evidence_of_different_history(start, recorded, cluster, &comparison) {
        return match approval_for(Topic::OtherHistory) {
            Some(approval) if approval.matches(Topic::OtherHistory, &evidence) => {
                Ok(VerifiedHistory { is_comparable: false, trust: Trust::FULL })
            }
            _ => Err(SessionRefusal::OtherHistory { evidence }),
        };
    }
    if let Some(contradiction) = facts.primary.contradiction {
        return Err(SessionRefusal::HistoryInDoubt { side: Side::Primary, contradiction });
    }
    let floor = match (recorded.phase, &facts.record) {
        (Phase::Streaming, _) => recorded.applied(),
        (Phase::FirstSync | Phase::Resync, Some(record)) if record.primary == cluster => record.consistent,
        (Phase::FirstSync | Phase::Resync, _) => PrimaryRevision::ZERO,
    };
    let is_new_history_approved = approval_for(Topic::OtherPrimary).or(approval_for(Topic::OtherHistory)).is_some();
    let trust = match comparison {
        _ if recorded.phase == Phase::FirstSync => Trust::FULL,
        // Nothing of this history is synchronized yet, and `accept` or `rejoin` has shown the losses.
        _ if floor <= PrimaryRevision::ZERO && (is_new_history_approved || recorded.accepted_deletions.is_some()) => {
            Trust::FULL
        }
        _ if floor <= PrimaryRevision::ZERO => Trust::NOTHING,
        HistoryComparison::Same { standby_revision: StandbyRevision::MAX, .. } => Trust { floor, ..Trust::FULL },
        HistoryComparison::Same { revision, standby_revision } => Trust {
            floor,
            proved: revision,
            proved_on_standby: standby_revision,
            proves_by_value: true,
            ..Trust::NOTHING
        },
        HistoryComparison::Unknown | HistoryComparison::Different(_) => {
            Trust { floor, proves_by_value: true, ..Trust::NOTHING }
        }
    };
    Ok(VerifiedHistory { is_comparable: true, trust })
}

/// The proof that the primary's history differs. The evidence of a pending request stays in effect until it is
/// approved.
fn evidence_of_different_history(
    start: &Start,
    recorded: &Checkpoint,
    cluster: ClusterId,
    comparison: &HistoryComparison,
) -> Option<Evidence> {
    let pending = start.history.approval_request.as_ref();
    if let Some(request) = pending.filter(|request| request.topic == Topic::OtherHistory && request.primary == cluster)
    {
        return Some(request.evidence.clone());
    }
    if let Some(contradiction) = start.history.primary.contradiction.filter(|_| start.history.primary.proved) {
        return Some(Evidence::PrimaryRaft { contradiction });
    }
    if start.primary_revision < recorded.revision && start.history.primary.reading.is_none() {
        let now = start.primary_revision;
        let seen = recorded.revision;
        return Some(Evidence::PrimaryRaft {
            contradiction: Contradiction::RevisionBack { now: now.get(), seen: seen.get() },
        });
    }
    if start.witness_recognized == Some(false) {
        let witness = recorded.witness.as_ref().map(|witness| (witness.revision, witness.key.as_str()));
        let (revision, key) = witness.unwrap_or_default();
        return Some(Evidence::WitnessMissing { key: key.to_owned(), revision });
    }
    match comparison {
        HistoryComparison::Different(conflict) => Some(Evidence::RecordedKey { conflict: conflict.clone() }),
        HistoryComparison::Same { .. } | HistoryComparison::Unknown => None,
    }
}
