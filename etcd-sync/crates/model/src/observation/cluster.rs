//! One observed cluster, and its relation to another one.

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{BadRecord, Checkpoint};
use etcd_sync_core::revision::StandbyRevision;

use crate::journal::Command;
use crate::situation::OpenRun;
use crate::snapshot::ClusterSnapshot;
use crate::status::Head;

/// A cluster that has answered, with its role and its record of the link at one revision.
#[derive(Clone, Debug)]
pub struct ObservedCluster {
    pub id: ClusterId,
    pub record: ClusterSnapshot,
    /// The unfinished run that the record names.
    pub open_run: Option<OpenRun>,
}

impl ObservedCluster {
    pub fn role(&self) -> Role {
        self.record.role()
    }

    pub fn head(&self) -> Head {
        Head { cluster: self.id, revision: self.record.revision.reversed() }
    }

    /// The reason why the checkpoint or the promotion cannot be read.
    pub fn problem(&self) -> Option<BadRecord> {
        self.record.checkpoint.problem().or(self.record.promotion.problem())
    }

    /// Whether the link has ever copied into this cluster. An unreadable record counts as a checkpoint.
    pub fn has_checkpoint(&self) -> bool {
        self.record.checkpoint.exists() || self.problem().is_some()
    }

    /// Whether the cluster is a standby, and a `rejoin` or `discard` made it one.
    pub fn has_rejoined(&self) -> bool {
        self.role() == Role::Standby && self.record.rejoin.exists()
    }

    /// Whether the unfinished run is a `rejoin` or `discard`, which have an embedded synchronizer.
    pub fn is_rejoining(&self) -> bool {
        self.open_run.is_some_and(|run| matches!(run.command, Some(Command::Rejoin | Command::Discard)))
    }

    /// Whether the checkpoint names `other`. It survives a promotion.
    pub fn follows(&self, other: &ObservedCluster) -> bool {
        self.record.known_checkpoint().is_some_and(|checkpoint| checkpoint.primary == other.id)
    }

    /// Whether `other` is this cluster's standby, and has a running synchronizer.
    pub fn is_followed_by(&self, other: &ObservedCluster) -> bool {
        let is_standby = other.role() == Role::Standby && other.follows(self);
        is_standby && self.role() != Role::Standby && !other.record.candidates.is_empty()
    }

    /// See [`PromotionEvidence::is_later_than`].
    ///
    /// # Errors
    /// A checkpoint or a promotion is unreadable.
    pub fn is_promoted_later(&self, other: &ObservedCluster) -> Result<bool, BadRecord> {
        match self.problem().or(other.problem()) {
            Some(problem) => Err(problem),
            None => Ok(self.promotion_evidence().is_later_than(other.promotion_evidence())),
        }
    }

    fn promotion_evidence(&self) -> PromotionEvidence<'_> {
        let promotion = self.record.promotion.known().map(|promotion| promotion.at_ms).zip(self.record.promoted_at());
        PromotionEvidence { id: self.id, checkpoint: self.record.known_checkpoint(), promotion }
    }
}

/// The records that show the order of two clusters' promotions.
#[derive(Clone, Copy, Debug)]
pub struct PromotionEvidence<'a> {
    pub id: ClusterId,
    pub checkpoint: Option<&'a Checkpoint>,
    /// The time of the promotion by the clock of the command's host, and the cluster's own revision at that moment.
    pub promotion: Option<(UnixMs, StandbyRevision)>,
}

impl PromotionEvidence<'_> {
    /// Whether this cluster was promoted later than `other`. That is the case if its checkpoint has reached the revision
    /// of the other's promotion. Timestamps are compared only if the revisions are inconclusive, as after a restore.
    pub fn is_later_than(self, other: PromotionEvidence<'_>) -> bool {
        self.rank(other) > other.rank(self)
    }

    fn rank(self, other: PromotionEvidence<'_>) -> (bool, bool, Option<UnixMs>, bool) {
        let followed = self.checkpoint.filter(|checkpoint| checkpoint.primary == other.id);
        let has_copied = followed.zip(other.promotion).is_some_and(|(last, (_, at))| last.revision >= at.reversed());
        (self.checkpoint.is_some(), has_copied, self.promotion.map(|(at_ms, _)| at_ms), followed.is_some())
    }
}
