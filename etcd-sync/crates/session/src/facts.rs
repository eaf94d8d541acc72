//! Facts about both clusters' histories at the start of a session, and the extent to which the primary's is verified.

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, Topic};
use etcd_sync_core::link::band::BandMark;
use etcd_sync_core::link::history::{Contradiction, HistoryRecord, ObservedKeys, RaftMark, RaftReading};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

/// A cluster's Raft status, compared with the history record.
#[derive(Clone, Copy, Debug, Default)]
pub struct RaftFacts {
    /// The last reading, or `None` if the members cannot be queried individually.
    pub reading: Option<RaftReading>,
    /// The high-water mark. It includes the recorded mark unless the reading contradicts that.
    pub mark: Option<RaftMark>,
    pub contradiction: Option<Contradiction>,
    /// Whether the contradiction is proved: it was seen again after the log had moved.
    pub proved: bool,
}

#[derive(Clone, Debug, Default)]
pub struct HistoryFacts {
    pub record: Option<HistoryRecord>,
    pub primary: RaftFacts,
    pub standby: RaftFacts,
    /// The recorded keys as the primary has them now. Empty without a record of this primary.
    pub observed_keys: ObservedKeys,
    pub approval_request: Option<ApprovalRequest>,
    pub approval: Option<Approval>,
    /// The marker that announces a restore with a revision bump.
    pub band: Option<BandMark>,
    /// Number and total bytes of the values already saved on the standby.
    pub saved: (u64, u64),
}

impl HistoryFacts {
    /// The approval, if it includes this topic and is valid for the current primary.
    pub fn approval_for(&self, topic: Topic, primary: ClusterId, now_ms: UnixMs) -> Option<&Approval> {
        self.valid_approval(primary, now_ms).filter(|approval| approval.evidence_on(topic).next().is_some())
    }

    /// Whether the standby was restored into the announced revision band.
    pub(super) fn is_in_new_band(&self, now_ms: UnixMs) -> bool {
        let revision = self.standby.reading.map(|reading| reading.second.revision);
        let mark_matches =
            |(mark, revision): (&BandMark, Revision)| mark.matches_restore(StandbyRevision(revision), now_ms);
        self.standby.contradiction.is_some() && self.band.as_ref().zip(revision).is_some_and(mark_matches)
    }

    /// The approval of any topic, if it is valid for the current primary.
    pub(super) fn valid_approval(&self, primary: ClusterId, now_ms: UnixMs) -> Option<&Approval> {
        let approval = self.approval.as_ref().filter(|approval| approval.is_valid(primary, now_ms))?;
        let contradiction =
            approval.primary_raft.zip(self.primary.reading).and_then(|(mark, reading)| mark.contradiction(&reading));
        contradiction.is_none().then_some(approval)
    }
}

/// The extent to which the primary's history is proved to be the synchronized one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Trust {
    /// Values that the primary last changed at or before this revision are not newer than their copies. 0 if revisions
    /// cannot be compared.
    pub floor: PrimaryRevision,
    /// Proved up to this revision of the primary.
    pub proved: PrimaryRevision,
    /// The standby's data up to this standby revision came from the proved history. Newer values are saved before they
    /// are deleted, or overwritten with data at or below `floor`.
    pub proved_on_standby: StandbyRevision,
    /// Whether an untouched copy that differs from the primary's older value proves another history.
    pub proves_by_value: bool,
    /// The scope has changed since the proof. Only keys recorded as edited are certain to have been in the old scope.
    pub other_scope: bool,
    /// An earlier release did not record foreign edits on the standby, so every key may have been edited.
    pub edits_unknown: bool,
}

impl Trust {
    /// Full trust: the history is proved or approved, or the standby has no data to lose.
    pub const FULL: Trust = Trust {
        floor: PrimaryRevision::ZERO,
        proved: PrimaryRevision::MAX,
        proved_on_standby: StandbyRevision::MAX,
        proves_by_value: false,
        other_scope: false,
        edits_unknown: false,
    };

    /// Nothing is proved, and the primary's revisions cannot be compared with the synchronized ones.
    pub const NOTHING: Trust = Trust {
        floor: PrimaryRevision::MAX,
        proved: PrimaryRevision::ZERO,
        proved_on_standby: StandbyRevision::ZERO,
        ..Trust::FULL
    };

    /// Whether a standby value with this `mod_revision` came from the proved history, and so can be replaced without
    /// saving it.
    pub fn covers(&self, mod_revision: StandbyRevision) -> bool {
        mod_revision <= self.proved_on_standby
    }
}
