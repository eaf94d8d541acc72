//! The one view of a cluster: its role and its record of a link, at one revision.

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest};
use etcd_sync_core::link::band::BandMark;
use etcd_sync_core::link::default_namespace::DefaultObjects;
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::history::HistoryRecord;
use etcd_sync_core::link::holds::{HoldFault, HoldFaultRecord};
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::provenance::OriginBounds;
use etcd_sync_core::link::read_back::ReadBack;
use etcd_sync_core::link::reclaim::{Reclaim, StoredReclaim};
use etcd_sync_core::link::rejoining::Rejoining;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::sighting::Sighting;
use etcd_sync_core::link::state::{BadRecord, Checkpoint, Condition, Phase, PrimaryContact, STALLED_MS};
use etcd_sync_core::link::stored_elsewhere::StoredElsewhere;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;

use crate::status::Head;
use crate::verdict::CheckRecord;

/// The role of a cluster and its record of one link. The default is a cluster that etcd-sync has never written to.
#[derive(Clone, Debug, Default)]
pub struct ClusterSnapshot {
    /// The cluster's revision at which all fields were read.
    pub revision: StandbyRevision,
    /// The role key, whose `mod_revision` is that of the last role change. Before the migration, this is a link's key.
    pub role_entry: Option<KeyValue>,
    pub checkpoint: Fact<Checkpoint>,
    /// The last promotion. It is deleted when the cluster becomes a standby again.
    pub promotion: Fact<Promotion>,
    /// The last `undo --reclaim`. It is deleted when the cluster becomes a standby again.
    pub reclaim: Fact<Reclaim>,
    /// The progress of the rejoin or discard that made this cluster a standby.
    pub rejoin: Fact<Rejoining>,
    /// The monitor's last result. It may be outdated; see [`ClusterSnapshot::current_verdict`].
    pub verdict: Fact<CheckRecord>,
    /// The evidence that identifies both clusters' histories.
    pub history: Fact<HistoryRecord>,
    /// The pending approval request.
    pub approval_request: Fact<ApprovalRequest>,
    /// The operator's approval.
    pub approval: Fact<Approval>,
    /// The marker of a restore that raised the revisions.
    pub revision_bump_marker: Fact<BandMark>,
    /// The progress marker of a running copy.
    pub copied: Option<KeyValue>,
    /// The reason why replication is paused.
    pub condition: Option<Condition>,
    /// The revision at which a leader stored the pause, or 0.
    pub condition_revision: StandbyRevision,
    /// The last contact with the primary that a leader recorded.
    pub primary_contact: Option<PrimaryContact>,
    /// The revision at which a leader stored that contact, or 0.
    pub contact_revision: StandbyRevision,
    /// The last contact of another observer. It may be outdated; see [`ClusterSnapshot::current_sighting`].
    pub sighting: Fact<Sighting>,
    pub primary_addresses: Fact<PrimaryAddresses>,
    /// The leader's report about the holds. Read it with [`ClusterSnapshot::current_hold_fault`].
    pub hold_fault: Fact<HoldFaultRecord>,
    /// The applications in the primary's namespace `default` that are not copied.
    pub default_objects: Fact<DefaultObjects>,
    pub stored_elsewhere: Fact<StoredElsewhere>,
    /// The standby's revision up to which it was repaired while no session ran.
    pub repaired_revision: Option<StandbyRevision>,
    /// Whether the standby's API server can read what was copied; `None`: not known yet.
    pub read_back: Option<ReadBack>,
    pub paused_kinds: Paused,
    /// The ID of the unfinished switchover, failover or rejoin.
    pub open_run: Option<KeyValue>,
    /// The leader and the candidates behind it, oldest first.
    pub candidates: Vec<Candidate>,
}

/// A replica in the leader election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub key: Bytes,
    /// The replica's name.
    pub holder: String,
    /// The epoch that the replica has as leader.
    pub epoch: StandbyRevision,
}

impl ClusterSnapshot {
    pub fn role(&self) -> Role {
        Role::of_key(self.role_entry.as_ref())
    }

    /// The undecoded role.
    pub fn role_value(&self) -> Option<&[u8]> {
        self.role_entry.as_ref().map(|role| &role.value[..])
    }

    /// The checkpoint, if it is readable.
    pub fn known_checkpoint(&self) -> Option<&Checkpoint> {
        if let Fact::Yes { value, .. } = &self.checkpoint { Some(value) } else { None }
    }

    /// The checkpoint, if no first sync or resync is in progress.
    pub fn streaming(&self) -> Option<&Checkpoint> {
        self.known_checkpoint().filter(|checkpoint| checkpoint.phase == Phase::Streaming)
    }

    /// See [`Head::ahead_of`].
    pub fn lag(&self, primary: Head) -> Option<Revision> {
        primary.ahead_of(self.known_checkpoint()?, &self.role())
    }

    /// The time since a leader last reached the primary. Until it records a contact, a streaming checkpoint counts as one.
    pub fn contact_age_ms(&self, now_ms: UnixMs) -> Option<u64> {
        let contact_ms = self.primary_contact.as_ref().map(|contact| contact.at_ms);
        contact_ms.or(self.streaming().map(|checkpoint| checkpoint.at_ms)).map(|at_ms| now_ms.ms_since(at_ms))
    }

    /// Whether a leader that is not paused has a backlog and makes no progress.
    pub fn is_stalled(&self, primary: Option<Head>, now_ms: UnixMs) -> bool {
        let is_reported = self.primary_contact.as_ref().is_some_and(|contact| contact.stalled);
        let is_contact_stale = self.contact_age_ms(now_ms).is_some_and(|age| age > STALLED_MS);
        if self.streaming().is_none() {
            // During a copy, the leader records contact only while it is stalled, so an old contact shows no stall.
            return is_reported && !is_contact_stale;
        }
        primary.and_then(|head| self.lag(head)).is_some_and(|lag| lag > 0) && (is_reported || is_contact_stale)
    }

    /// The monitor's last result, if it is about the current primary and no switch came after it. A copy deletes the
    /// result when it starts.
    pub fn current_verdict(&self) -> Option<CheckRecord> {
        let role = self.role_entry.as_ref()?;
        let checkpoint = self.known_checkpoint()?;
        self.verdict.known().filter(|verdict| verdict.is_current(role, checkpoint))
    }

    /// Another observer's contact with the current primary, if it came after the leader's last one.
    pub fn current_sighting(&self) -> Option<Sighting> {
        let outdated_until = self.contact_revision.get().max(self.role_entry.as_ref()?.mod_revision);
        let primary = self.checkpoint.known()?.primary;
        self.sighting.known().filter(|seen| seen.primary == primary && self.sighting.mod_revision() > outdated_until)
    }

    /// The revision of the last write that shows another observer's contact with the primary. A result of the monitor does
    /// too, because it needs both clusters.
    pub fn last_observation(&self) -> Revision {
        self.sighting.mod_revision().max(self.verdict.mod_revision())
    }

    /// The fault of a passive standby's holds. A report that cannot be read is still a report of a fault.
    pub fn current_hold_fault(&self) -> Option<HoldFault> {
        let fault = self.hold_fault.known().map_or(HoldFault::Failing, |record| record.fault);
        self.hold_fault.exists().then_some(fault)
    }

    /// Whether this cluster needs an API server to replace its primary.
    pub fn needs_api_server(&self) -> bool {
        self.primary_addresses.known().is_some_and(|addresses| addresses.has_had_api_server)
    }

    /// The stored progress of a running copy. Its fields `done` and `total` count keys.
    pub fn copy_progress(&self) -> Option<serde_json::Value> {
        serde_json::from_slice(&self.copied.as_ref()?.value).ok()
    }

    /// The last `undo --reclaim`, with its revision.
    pub fn stored_reclaim(&self) -> Result<Option<StoredReclaim>, BadRecord> {
        Ok(self.reclaim.get()?.map(|reclaim| StoredReclaim { reclaim, revision: self.reclaim.mod_revision() }))
    }

    /// The cluster's own revision at its promotion.
    pub fn promoted_at(&self) -> Option<StandbyRevision> {
        self.promotion.entry().map(Promotion::promoted_at)
    }

    /// The promotion with this link's point of divergence, and the cluster's own revision at that moment.
    pub fn link_promotion(&self) -> Result<Option<(Promotion, StandbyRevision)>, BadRecord> {
        let promotion = match (self.promotion.get()?, self.checkpoint.get()?) {
            (Some(promotion), Some(checkpoint)) => Some(promotion.of_link(&checkpoint)),
            (promotion, _) => promotion,
        };
        Ok(promotion.zip(self.promoted_at()))
    }

    /// The revisions that a new copy would use to distinguish replicated keys from local ones.
    pub fn origin_bounds(&self, checkpoint: Option<&Checkpoint>, scope: &Scope) -> OriginBounds {
        // After a change of scope, the ledger is incomplete for all earlier revisions.
        let same_scope = checkpoint.filter(|checkpoint| scope.matches(&checkpoint.scope));
        OriginBounds {
            base: checkpoint.map_or(self.revision, |checkpoint| checkpoint.base),
            seen: same_scope.map_or(StandbyRevision::ZERO, |checkpoint| checkpoint.seen),
            last_write: self.last_write(),
            session_start: self.revision,
        }
    }

    /// The latest write of any synchronizer of the link; 0 when there was none.
    pub fn last_write(&self) -> StandbyRevision {
        self.checkpoint.committed_at().max(StandbyRevision(self.copied.as_ref().map_or(0, |kv| kv.mod_revision)))
    }
}
