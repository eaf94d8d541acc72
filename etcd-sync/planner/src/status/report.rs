//! Renders `etcd-sync status` as text and JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use common_text::style::{Palette, Tone};
use common_text::{UnixMs, age, ago, count, wide_table};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest};
use etcd_sync_core::link::foreign::{Damage, DamageKind};
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::read_back::ReadBack;
use etcd_sync_core::link::reverted::RevertedEdits;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::{Checkpoint, Condition, Phase, STALLED_MS};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_state::findings::read_back;
use etcd_sync_state::situation::is_stalled;
use etcd_sync_state::verdict::CheckRecord;
use etcd_sync_undo_log::Reach;
use serde::Serialize;
use serde_json::Value;

use super::reverted::RevertedEditsJson;
use super::{ahead, end_of_replication, primary_now};
use crate::accept::name;
use crate::gate;
use crate::holds::left_after_promotion;
use crate::revisions::Revisions;

/// The maximum number of damaged keys in one table row.
const DAMAGED_KEYS_SHOWN: usize = 3;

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
    /// How far back the undo log reaches.
    pub rewind: Reach,
    /// The stored progress of a running copy.
    pub copied: Option<Value>,
    /// The primary's current revision, or the error of reading it.
    pub primary: Result<Head, HeadError>,
    /// When the synchronizer saw the primary last.
    pub contact_ms: Option<UnixMs>,
    /// Why the source is no longer the primary.
    pub demoted_source: Option<String>,
    /// At its last contact, the leader reported a backlog without progress.
    pub stalled: bool,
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
        self.contact_ms.or(streaming.map(|checkpoint| checkpoint.at_ms))
    }

    /// Whether there is a backlog and the leader makes no progress with it.
    fn is_stalled(&self) -> bool {
        let should_apply = self.condition.is_none() && !self.candidates.is_empty() && self.role == Role::Standby;
        let phase = self.checkpoint.as_ref().map(|checkpoint| checkpoint.phase);
        let contact_age_ms = self.last_contact_ms().map(|at_ms| self.now_ms.ms_since(at_ms));
        should_apply && is_stalled(phase, self.lag().is_some_and(|lag| lag > 0), self.stalled, contact_age_ms)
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
            reverted_edits: super::reverted::json(&self.reverted),
            damage: &self.damage,
            waiting: self.waiting,
            holds: self.holds.len(),
            gate: self.has_gate,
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

    pub fn table(&self, palette: Palette) -> String {
        let [paused_label, silent_label, stalled_label] =
            [(Tone::Bad, "PAUSED"), (Tone::Warning, "SILENT"), (Tone::Bad, "STALLED")]
                .map(|(tone, label)| palette.paint(tone, label));
        let mut rows = vec![
            ("Link", self.link.clone()),
            ("Role", self.role_text.clone().unwrap_or_else(|| "none yet: nothing has run".into())),
        ];
        if !self.others.is_empty() {
            rows.push(("Other links", self.others.join(", ")));
        }
        match self.candidates.split_first() {
            None => rows.push(("Leader", "none: no synchronizer is running".into())),
            Some((leader, others)) => {
                rows.push(("Leader", format!("{} (epoch {})", leader.holder, leader.epoch)));
                let others: Vec<&str> = others.iter().map(|other| other.holder.as_str()).collect();
                rows.push(("Standing by", if others.is_empty() { "none".into() } else { others.join(", ") }));
            }
        }
        if let Some(Condition { paused, since_ms, holder, .. }) = &self.condition {
            let duration_text = age(self.now_ms.since(*since_ms));
            rows.push((paused_label.as_str(), format!("{paused} (for {duration_text}, reported by {holder})")));
        }
        if let Some(silent) = self.silent_ms() {
            let silent = age(Duration::from_millis(silent));
            rows.push((silent_label.as_str(), format!("no contact with the primary for {silent}")));
        }
        if let Some(request) = &self.approval_request {
            rows.push(("APPROVAL", self.approval_text(request)));
        }
        rows.extend(self.demoted_source.clone().map(|reason| ("DEMOTED SOURCE", reason)));
        if self.is_stalled() {
            rows.push((
                stalled_label.as_str(),
                format!("replication has made no progress for {} s or more: see the leader's log", STALLED_MS / 1_000),
            ));
        }
        rows.extend(self.paused_kinds.lines().map(|line| ("Paused kind", line)));
        if let Some(read) = &self.read_back {
            rows.push(("Read back", read_back::summary(read, self.now_ms)));
        }
        if let Some(check) = &self.last_check {
            let missed = count(check.missed.count, "key");
            let compared = count(check.keys, "key");
            rows.push((
                "Last verdict",
                format!("{missed} missed, {compared} compared {}", ago(self.now_ms, check.ended_ms)),
            ));
        }
        if self.waiting > 0 {
            let waiting = self.waiting;
            rows.push(("Waiting", format!("{waiting} (such as volumes), activated at the promotion")));
        }
        let holds_label = palette.paint(Tone::Bad, "HOLDS LEFT");
        if !self.holds.is_empty() {
            let controllers = count(self.holds.len() as u64, "controller");
            rows.push(match self.role {
                Role::Standby => ("Holds", format!("{controllers}, released at the promotion")),
                _ => (holds_label.as_str(), left_after_promotion(&self.holds)),
            });
        }
        let gate_label = palette.paint(Tone::Bad, "GATE LEFT");
        if self.has_gate && self.role == Role::Primary {
            rows.push((gate_label.as_str(), gate::left_after_promotion()));
        }
        if self.saved > 0 {
            let saved = self.saved;
            rows.push((
                "Saved values",
                format!("{saved}, saved before they were deleted or replaced: see `etcd-sync restore --saved`"),
            ));
        }
        rows.extend(super::reverted::rows(&self.reverted));
        for (name, contested, description) in [
            ("To repair", false, "deleted or changed on the standby, not repaired yet"),
            ("Contested", true, "changed repeatedly on the standby, so repairs are delayed"),
        ] {
            rows.extend(self.damaged_keys_text(contested).map(|keys| (name, format!("{description}: {keys}"))));
        }
        match &self.checkpoint {
            None => rows.push(("Phase", "nothing was ever synchronized".into())),
            Some(checkpoint) => {
                rows.push(("Phase", self.phase(checkpoint)));
                let offset_text = match checkpoint.offset {
                    0 => String::new(),
                    offset => format!(", {} into it", count(offset, "change")),
                };
                rows.push(("Checkpoint", format!("primary revision {}{offset_text}", checkpoint.revision)));
                rows.push(("Last written", ago(self.now_ms, checkpoint.at_ms)));
                rows.push(("Primary cluster", checkpoint.primary.to_string()));
            }
        }
        if self.role == Role::Standby && self.checkpoint.is_some() {
            rows.push(("Rewind", self.rewind.to_string()));
            rows.extend(self.rewind.warning().map(|warning| ("UNDO LOG FULL", warning)));
        }
        let now = match &self.primary {
            Ok(Head { cluster, revision }) => primary_now(self.checkpoint.as_ref(), &self.role, *cluster, *revision),
            Err(error) => format!("not known: {error}"),
        };
        rows.push(("Primary now", now));
        if let (Ok(head), Role::Standby) = (&self.primary, &self.role) {
            rows.push(("Revisions", Revisions { primary: head.revision, standby: self.standby_revision }.line()));
        }
        wide_table(&rows.into_iter().map(|(name, value)| [name.to_owned(), value]).collect::<Vec<_>>())
    }

    /// The first damaged keys, and how many others there are.
    fn damaged_keys_text(&self, contested: bool) -> Option<String> {
        let keys: Vec<_> = self.damage.iter().filter(|(_, damage)| damage.contested == contested).collect();
        let listed_names = keys.iter().take(DAMAGED_KEYS_SHOWN).map(|(key, damage)| match &damage.manager {
            Some(manager) => format!("{key} ({}, by {manager})", damage.touch),
            None if damage.touch == DamageKind::Deleted => format!("{key} ({})", damage.touch),
            None => format!("{key} ({}, by an unknown writer)", damage.touch),
        });
        let text = listed_names.collect::<Vec<_>>().join(", ");
        match keys.len().saturating_sub(DAMAGED_KEYS_SHOWN) {
            _ if keys.is_empty() => None,
            0 => Some(text),
            others => Some(format!("{text}, and {others} more")),
        }
    }

    fn approval_text(&self, request: &ApprovalRequest) -> String {
        let since = age(self.now_ms.since(request.asked_ms));
        let topic = name(request.topic);
        let approval = self.approval.as_ref().filter(|approval| approval.approves(request, self.now_ms));
        match approval {
            Some(approval) => {
                format!("{topic}, for {since}: accepted by {} {}", approval.by, ago(self.now_ms, approval.given_ms))
            }
            None => format!("{topic}, for {since}: run `etcd-sync accept` to see the possible loss and approve it"),
        }
    }

    fn lag(&self) -> Option<Revision> {
        let (checkpoint, head) = self.checkpoint.as_ref().zip(self.primary.as_ref().ok())?;
        ahead(checkpoint, &self.role, head.cluster, head.revision)
    }

    fn phase(&self, checkpoint: &Checkpoint) -> String {
        if let Some(ended) = end_of_replication(&self.role, self.promotion.as_ref()) {
            return ended;
        }
        let name = checkpoint.phase.name();
        let number = |field: &str| self.copied.as_ref().and_then(|copied| copied[field].as_u64());
        match (checkpoint.phase, number("done"), number("total")) {
            _ if checkpoint.is_rewinding() => "stopped for the rewind of a failover".into(),
            (Phase::Streaming, ..) => name.into(),
            (_, Some(done), Some(total)) => format!("{name} ({done} of {total} keys)"),
            _ => name.into(),
        }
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
