//! The facts of `etcd-sync status`, and their JSON document.

mod text;

use std::collections::BTreeMap;
use std::time::Duration;

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest};
use etcd_sync_core::link::foreign::Damage;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::read_back::ReadBack;
use etcd_sync_core::link::reverted::RevertedEdits;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::{Checkpoint, Condition, Phase, PrimaryContact};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::situation::is_stalled;
use etcd_sync_model::verdict::CheckRecord;
use etcd_sync_undo_log::Reach;
use serde::Serialize;
use serde_json::Value;

use crate::output::link_status::ahead;
use crate::output::reverted::RevertedEditsJson;

/// The state of a link, from its record and both clusters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub link: String,
    /// The other links of the standby, with their prefixes.
    pub others: Vec<String>,
    /// The standby's role.
    pub role: Role,
    /// The raw value of the role key, if it exists.
    pub role_text: Option<String>,
    pub checkpoint: Option<Checkpoint>,
    pub promotion: Option<Promotion>,
    /// The leader and the candidates behind it, oldest first.
    pub candidates: Vec<Candidate>,
    /// Why replication is paused.
    pub condition: Option<Condition>,
    pub approval_request: Option<ApprovalRequest>,
    /// The operator's approval, until it is used.
    pub approval: Option<Approval>,
    /// Whether the standby's API server can read what was copied.
    pub read_back: Option<ReadBack>,
    pub paused_kinds: Paused,
    /// The monitor's last result, if it is still valid.
    pub last_check: Option<CheckRecord>,
    /// The number of values saved on the standby before a deletion or replacement.
    pub saved: u64,
    /// Edits that clients made on the standby while the primary was silent.
    pub reverted: RevertedEdits,
    /// Other clients' changes that are not repaired yet, by printable key.
    pub damage: BTreeMap<String, Damage>,
    /// Values that wait on the standby until the promotion.
    pub waiting: u64,
    /// The names of the holds that are in place.
    pub holds: Vec<String>,
    /// The cluster has the platform's gate.
    pub has_gate: bool,
    pub has_pod_block: bool,
    /// How far back the undo log reaches.
    pub rewind: Reach,
    /// The stored progress of a running copy.
    pub copied: Option<Value>,
    /// The primary's current revision, or the error of reading it.
    pub primary: Result<Head, HeadError>,
    /// The synchronizer's last contact with the primary.
    pub contact: Option<PrimaryContact>,
    /// Why the source is no longer the primary.
    pub demoted_source: Option<String>,
    pub standby_revision: StandbyRevision,
    pub now_ms: UnixMs,
}

/// A replica in the election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub holder: String,
    /// The replica's epoch if it becomes the leader.
    pub epoch: StandbyRevision,
}

/// The newest revision of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Head {
    pub cluster: ClusterId,
    pub revision: PrimaryRevision,
}

/// A failure to read the primary's [`Head`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeadError {
    #[error("the primary did not answer within {0:?}")]
    TimedOut(Duration),
    /// A request failed, with this error.
    #[error("{0}")]
    Failed(String),
}

/// The primary counts as unreachable after this time without contact. A leader records contact every five seconds.
const UNREACHABLE_AFTER_MS: u64 = 30_000;

impl Status {
    /// Whether a leader is applying all changes from a reachable primary to this standby.
    pub fn is_replicating(&self) -> bool {
        let has_healthy_leader = self.condition.is_none() && !self.candidates.is_empty();
        has_healthy_leader
            && self.role == Role::Standby
            && self.silent_ms().is_none()
            && self.demoted_source.is_none()
            && !self.is_stalled()
            && !self.paused_kinds.has_unreadable_resource()
    }

    /// The time at which the synchronizer last reached the primary. If the link is streaming and no contact is recorded
    /// yet, the checkpoint's time is used.
    fn last_contact_ms(&self) -> Option<UnixMs> {
        let streaming = self.checkpoint.as_ref().filter(|checkpoint| checkpoint.phase == Phase::Streaming);
        self.contact.as_ref().map(|contact| contact.at_ms).or(streaming.map(|checkpoint| checkpoint.at_ms))
    }

    /// Whether there is a backlog and the leader makes no progress with it.
    fn is_stalled(&self) -> bool {
        let should_apply = self.condition.is_none() && !self.candidates.is_empty() && self.role == Role::Standby;
        let phase = self.checkpoint.as_ref().map(|checkpoint| checkpoint.phase);
        let contact_age_ms = self.last_contact_ms().map(|at_ms| self.now_ms.ms_since(at_ms));
        let is_reported = self.contact.as_ref().is_some_and(|contact| contact.stalled);
        should_apply && is_stalled(phase, self.lag().is_some_and(|lag| lag > 0), is_reported, contact_age_ms)
    }

    /// The time since the last contact, if neither this command nor the synchronizer can reach the primary.
    fn silent_ms(&self) -> Option<u64> {
        let since = self.now_ms.ms_since(self.last_contact_ms()?);
        (self.primary.is_err() && self.role == Role::Standby && since > UNREACHABLE_AFTER_MS).then_some(since)
    }

    pub fn json(&self) -> StatusJson<'_> {
        let leader = self.candidates.first();
        let primary = match &self.primary {
            Ok(head) => PrimaryJson::Reached { cluster: head.cluster, revision: head.revision },
            Err(error) => PrimaryJson::Failed { error: error.to_string() },
        };
        StatusJson {
            link: &self.link,
            other_links: &self.others,
            role: self.role_text.as_deref(),
            phase: self.checkpoint.as_ref().map(|checkpoint| checkpoint.phase),
            leader: leader.map(|leader| &leader.holder),
            epoch: leader.map(|leader| leader.epoch),
            candidates: self.candidates.iter().skip(1).map(|other| &other.holder).collect::<Vec<_>>(),
            paused: self.condition.as_ref(),
            question: self.approval_request.as_ref(),
            acceptance: self.approval.as_ref(),
            read_back: self.read_back.as_ref(),
            paused_kinds: &self.paused_kinds,
            last_verdict: self.last_check.as_ref(),
            saved: self.saved,
            reverted_edits: crate::output::reverted::json(&self.reverted),
            damage: &self.damage,
            waiting: self.waiting,
            holds: self.holds.len(),
            gate: self.has_gate,
            pod_block: self.has_pod_block,
            rewind: &self.rewind,
            checkpoint: self.checkpoint.as_ref(),
            copied: self.copied.as_ref(),
            demoted_source: self.demoted_source.as_deref(),
            stalled: self.is_stalled(),
            lag_revisions: self.lag(),
            primary,
            standby_revision: self.standby_revision,
        }
    }

    fn lag(&self) -> Option<Revision> {
        let (checkpoint, head) = self.checkpoint.as_ref().zip(self.primary.as_ref().ok())?;
        ahead(checkpoint, &self.role, head.cluster, head.revision)
    }
}

/// A [`Status`] in a JSON document.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StatusJson<'a> {
    link: &'a str,
    other_links: &'a [String],
    role: Option<&'a str>,
    phase: Option<Phase>,
    leader: Option<&'a String>,
    epoch: Option<StandbyRevision>,
    candidates: Vec<&'a String>,
    paused: Option<&'a Condition>,
    question: Option<&'a ApprovalRequest>,
    acceptance: Option<&'a Approval>,
    read_back: Option<&'a ReadBack>,
    paused_kinds: &'a Paused,
    last_verdict: Option<&'a CheckRecord>,
    saved: u64,
    reverted_edits: RevertedEditsJson,
    damage: &'a BTreeMap<String, Damage>,
    waiting: u64,
    holds: usize,
    gate: bool,
    pod_block: bool,
    rewind: &'a Reach,
    checkpoint: Option<&'a Checkpoint>,
    copied: Option<&'a Value>,
    demoted_source: Option<&'a str>,
    stalled: bool,
    lag_revisions: Option<Revision>,
    primary: PrimaryJson,
    standby_revision: StandbyRevision,
}

#[derive(Serialize)]
#[serde(untagged)]
enum PrimaryJson {
    Reached { cluster: ClusterId, revision: PrimaryRevision },
    Failed { error: String },
}

#[cfg(test)]
mod tests;
