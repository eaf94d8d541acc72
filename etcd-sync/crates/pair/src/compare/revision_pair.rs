//! A pair of revisions at which the two clusters can be compared.

use std::time::{Duration, Instant};

use common_etcd::{Error, WatchError, WatchMessage};
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::provenance::OriginBounds;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Checkpoint, Phase, ROLE_PRIMARY};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::compare::check::{Basis, ComparedAt, UnrepairedChanges};
use etcd_sync_model::snapshot::ClusterSnapshot;

use super::check_error::CheckError;
use crate::cluster::headroom;
use crate::observe::is_replicating_in_reverse;
use crate::pair::Pair;
use crate::record::ledgers::verify_witness;
use crate::record::snapshot::read_snapshot;

/// How often a comparison checks whether a copy has begun.
const COPY_POLL_INTERVAL: Duration = Duration::from_secs(1);

const NOT_A_STANDBY: &str =
    "this cluster is not a standby, so nothing is written to it. `etcd-sync status` shows how to restore replication";

#[derive(Clone, Debug)]
pub struct RevisionPair {
    pub basis: Basis,
    pub primary: PrimaryRevision,
    pub standby: StandbyRevision,
    pub head: PrimaryRevision,
    pub has_synchronizer: bool,
    pub paused: Option<String>,
    pub paused_kinds: Paused,
    /// The highest revision of the primary that is at least partly applied; `None` during a copy.
    pub applied: Option<PrimaryRevision>,
    /// Revision of the checkpoint's last write.
    pub checkpoint: StandbyRevision,
    /// The recorded revisions that determine a key's origin.
    pub origin_bounds: OriginBounds,
}

impl RevisionPair {
    /// Pairs the checkpoint's revision with the revision `standby`.
    pub fn of(
        record: &ClusterSnapshot,
        checkpoint: &Checkpoint,
        standby: StandbyRevision,
        head: PrimaryRevision,
    ) -> RevisionPair {
        RevisionPair {
            basis: Basis::Checkpoint,
            primary: checkpoint.revision,
            standby,
            head,
            has_synchronizer: !record.candidates.is_empty(),
            paused: record.condition.as_ref().map(|condition| condition.paused.clone()),
            paused_kinds: record.paused_kinds.clone(),
            applied: (checkpoint.phase == Phase::Streaming).then(|| checkpoint.applied()),
            checkpoint: StandbyRevision(record.checkpoint.mod_revision()),
            origin_bounds: OriginBounds {
                base: checkpoint.base,
                seen: checkpoint.seen,
                last_write: record.last_write(),
                session_start: standby,
            },
        }
    }

    pub fn compared_at(&self, changed: Option<UnrepairedChanges>, began: Instant) -> ComparedAt {
        ComparedAt {
            basis: self.basis,
            primary_revision: self.primary,
            standby_revision: self.standby,
            primary_head: self.head,
            synchronizer: self.has_synchronizer,
            paused: self.paused.clone(),
            paused_kinds: self.paused_kinds.clone(),
            changed,
            revision_pairs: 1,
            last_full_scan_ms: None,
            took_ms: began.elapsed().as_millis() as u64,
        }
    }
}

impl Pair {
    /// Waits for a pair of revisions at which the clusters can be compared.
    pub async fn comparable_revisions(&self, scope: &Scope, max_wait: Duration) -> Result<RevisionPair, CheckError> {
        let deadline = Instant::now() + max_wait;
        loop {
            let record = read_snapshot(&self.standby, &self.keys).await?;
            if record.role() != Role::Standby {
                match is_replicating_in_reverse(self).await {
                    Ok(true) => return Err(CheckError::Reversed),
                    Err(error) if error.is_transient() && record.checkpoint.exists() => return Err(error.into()),
                    // Without a checkpoint, nothing is compared. The primary's user need not be able to read a record.
                    Ok(false) | Err(_) => {}
                }
            }
            let Some(checkpoint) = record.checkpoint.get()? else {
                return Err(match record.condition {
                    Some(condition) => CheckError::PausedBeforeFirstSync { paused: condition.paused },
                    None => {
                        CheckError::NeverSynchronized { link: String::from_utf8_lossy(&self.keys.root).into_owned() }
                    }
                });
            };
            let head = self.primary.identity().await?;
            let found = head.cluster_id;
            if found != checkpoint.primary {
                return Err(CheckError::OtherPrimary { recorded: checkpoint.primary, found });
            }
            if !scope.matches(&checkpoint.scope) {
                return Err(CheckError::OtherScope);
            }
            if let Some(witness) = &checkpoint.witness
                && verify_witness(&self.primary, witness).await? == Some(false)
            {
                return Err(CheckError::OtherHistory);
            }
            let revision_pair = |basis, primary, standby| RevisionPair {
                basis,
                primary,
                ..RevisionPair::of(&record, &checkpoint, standby, PrimaryRevision(head.revision))
            };
            let is_consistent = checkpoint.phase == Phase::Streaming && checkpoint.offset == 0;
            let readable = is_consistent && self.readable(Side::Primary, scope, checkpoint.revision.get()).await?;
            if let Some(role) = record.role_entry.as_ref().filter(|role| role.value == ROLE_PRIMARY) {
                let promoted =
                    record.promotion.entry().map_or(StandbyRevision(role.mod_revision), Promotion::promoted_at);
                if readable && self.readable(Side::Standby, scope, promoted.get()).await? {
                    return Ok(revision_pair(Basis::Promotion, checkpoint.revision, promoted));
                }
                return Err(if is_consistent {
                    CheckError::Promoted { promoted, revision: checkpoint.revision }
                } else {
                    not_comparable(&checkpoint)
                });
            }
            // If replication is stopped, compare at the current revisions.
            let at_head = revision_pair(Basis::Head, PrimaryRevision(head.revision), record.revision);
            if record.candidates.is_empty() || (record.condition.is_some() && is_consistent) {
                return Ok(at_head);
            }
            // With these roles, a synchronizer can store neither a checkpoint nor the reason for its pause.
            if matches!(record.role(), Role::Demoted { .. } | Role::Other(_)) {
                return Ok(RevisionPair { paused: Some(NOT_A_STANDBY.to_owned()), ..at_head });
            }
            if readable {
                return Ok(revision_pair(Basis::Checkpoint, checkpoint.revision, record.revision));
            }
            if !self.wait_for_checkpoint_write(record.revision + 1, deadline).await? {
                return Err(not_comparable(&checkpoint));
            }
        }
    }

    /// Completes when a synchronizer starts a copy. The comparison itself reports read errors.
    pub async fn wait_for_copy(&self) {
        loop {
            tokio::time::sleep(COPY_POLL_INTERVAL).await;
            if let Ok(record) = read_snapshot(&self.standby, &self.keys).await
                && let Ok(Some(checkpoint)) = record.checkpoint.get()
                && checkpoint.phase != Phase::Streaming
                && !record.candidates.is_empty()
            {
                return;
            }
        }
    }

    pub async fn readable(&self, side: Side, scope: &Scope, revision: Revision) -> Result<bool, Error> {
        headroom::readable(self.etcd(side), scope.covering_range().start, revision).await
    }

    /// Waits for a checkpoint write at or after the standby's revision `from`. Returns false at the deadline.
    pub async fn wait_for_checkpoint_write(&self, from: StandbyRevision, deadline: Instant) -> Result<bool, Error> {
        let range = KeyRange::single(self.keys.checkpoint.clone());
        let moved = async {
            let mut watch = self.standby.watch(range, from.get()).await?;
            loop {
                if let WatchMessage::Events { .. } = watch.next().await? {
                    return Ok(());
                }
            }
        };
        match tokio::time::timeout_at(deadline.into(), moved).await {
            Err(_) => Ok(false),
            Ok(Ok(())) => Ok(true),
            // Return only permanent errors. After a transient one, the caller reads the record again.
            Ok(Err(WatchError::Client(error))) if !error.is_transient() => Err(error),
            Ok(Err(_)) => Ok(Instant::now() < deadline),
        }
    }
}

fn not_comparable(checkpoint: &Checkpoint) -> CheckError {
    match checkpoint.phase {
        Phase::Streaming if checkpoint.offset > 0 => CheckError::PartialRevision { revision: checkpoint.revision },
        Phase::Streaming => CheckError::CheckpointCompacted { revision: checkpoint.revision },
        phase => CheckError::Copying { phase: phase.name() },
    }
}
