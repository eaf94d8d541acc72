//! The facts of `etcd-sync status`, and their JSON document.

mod text;

use std::collections::BTreeMap;

use common_text::UnixMs;
use etcd_sync_core::etcd::kv::{Revision, printable};
use etcd_sync_core::link::foreign::Damage;
use etcd_sync_core::link::reverted::RevertedEdits;
use etcd_sync_core::link::role::Role;
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_model::status::{GuardStatus, Head, former_primary_text};
use etcd_sync_undo_log::Reach;
use serde_json::{Value, json};

use crate::output::reverted;

/// The status of a pair whose standby has answered, and the facts that are too costly for the monitor to poll.
#[derive(Clone, Debug)]
pub struct Status {
    pub link: String,
    pub standby_name: Option<String>,
    /// The other links of the standby, with their prefixes.
    pub others: Vec<String>,
    /// The standby's record, whose checkpoint is readable.
    pub record: ClusterSnapshot,
    pub guards: GuardStatus,
    /// How far back the undo log reaches.
    pub rewind: Reach,
    pub primary: Result<Head, ReadError>,
    /// The role of a source that is no longer the primary.
    pub former_primary: Option<Role>,
    /// The number of values saved on the standby before a deletion or replacement.
    pub saved: u64,
    /// Edits that clients made on the standby while the primary was silent.
    pub reverted: RevertedEdits,
    /// Other clients' changes that are not repaired yet, by printable key.
    pub damage: BTreeMap<String, Damage>,
    /// Values that wait on the standby until the promotion.
    pub waiting: u64,
    pub now_ms: UnixMs,
}

/// The primary counts as unreachable after this time without contact. A leader records contact every five seconds.
const UNREACHABLE_AFTER_MS: u64 = 30_000;

impl Status {
    /// Whether a leader is applying all changes from a reachable primary to this standby.
    pub fn is_replicating(&self) -> bool {
        self.has_working_leader()
            && self.silent_ms().is_none()
            && self.former_primary.is_none()
            && !self.is_stalled()
            && !self.record.paused_kinds.has_unreadable_resource()
    }

    /// Whether this is a standby whose leader is not paused.
    fn has_working_leader(&self) -> bool {
        self.record.condition.is_none() && !self.record.candidates.is_empty() && self.record.role() == Role::Standby
    }

    /// Whether there is a backlog and the leader makes no progress with it.
    fn is_stalled(&self) -> bool {
        self.has_working_leader() && self.record.is_stalled(self.primary.clone().ok(), self.now_ms)
    }

    /// The time since the last contact, if neither this command nor the synchronizer can reach the primary.
    fn silent_ms(&self) -> Option<u64> {
        let since = self.record.contact_age_ms(self.now_ms)?;
        (self.primary.is_err() && self.record.role() == Role::Standby && since > UNREACHABLE_AFTER_MS).then_some(since)
    }

    fn lag(&self) -> Option<Revision> {
        self.record.lag(*self.primary.as_ref().ok()?)
    }

    pub fn json(&self) -> Value {
        let record = &self.record;
        let leader = record.candidates.first();
        let guards = self.guards.json();
        let primary = match &self.primary {
            Ok(Head { cluster, revision }) => json!({"cluster": cluster, "revision": revision}),
            Err(error) => json!({"error": error.to_string()}),
        };
        json!({
            "link": self.link,
            "otherLinks": self.others,
            "role": record.role_value().map(printable),
            "phase": record.known_checkpoint().map(|checkpoint| checkpoint.phase),
            "leader": leader.map(|leader| &leader.holder),
            "epoch": leader.map(|leader| leader.epoch),
            "candidates": Vec::from_iter(record.candidates.iter().skip(1).map(|other| &other.holder)),
            "paused": record.condition,
            "question": record.approval_request.known(),
            "acceptance": record.approval.known(),
            "readBack": record.read_back,
            "pausedKinds": record.paused_kinds,
            "lastVerdict": record.current_verdict(),
            "saved": self.saved,
            "revertedEdits": reverted::json(&self.reverted),
            "damage": self.damage,
            "waiting": self.waiting,
            "holds": guards.holds,
            "gate": guards.gate,
            "podBlock": guards.pod_block,
            "rewind": self.rewind,
            "checkpoint": record.known_checkpoint(),
            "copied": record.copy_progress(),
            "demotedSource": self.former_primary.as_ref().map(former_primary_text),
            "stalled": self.is_stalled(),
            "lagRevisions": self.lag(),
            "primary": primary,
            "standbyRevision": record.revision,
        })
    }
}

#[cfg(test)]
mod tests;
