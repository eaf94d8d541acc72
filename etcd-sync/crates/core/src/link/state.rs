//! The synchronizer's state in the standby's etcd, under `/etcd-sync/<link>/`, outside every synchronized prefix.

use bytes::Bytes;
use common_text::UnixMs;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::format::{Completeness, Mode};
use super::own_revisions::OwnRevisions;
use super::pause_reason::PauseReason;
use super::witness::Witness;
use crate::etcd::cluster_id::ClusterId;
use crate::etcd::kv::{KeyRange, Revision};
use crate::named_enum;
use crate::revision::{PrimaryRevision, StandbyRevision};
use crate::scope::pods::PodRules;

/// The only role under which a synchronizer may write to a cluster.
pub const ROLE_STANDBY: &[u8] = b"standby";

/// The role of a promoted cluster. It makes the transactions of all synchronizers fail.
pub const ROLE_PRIMARY: &[u8] = b"primary";

/// Key of a random ID that a cluster gets before its first role. Unlike etcd's cluster ID, it survives a restore with
/// different initial members.
pub const IDENTITY: &[u8] = b"/etcd-sync/identity";

/// Key of the cluster's role, which every transaction of every link compares. Keys directly below `/etcd-sync/` belong
/// to no link.
pub const ROLE: &[u8] = b"/etcd-sync/role";

/// Key of the point of divergence after a promotion ([`crate::link::role::Promotion`]).
pub const PROMOTION: &[u8] = b"/etcd-sync/promotion";

/// The names of one link's state keys, and of those that it shares with the cluster's other links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateKeys {
    /// The cluster's role, which all links share. See [`ROLE`].
    pub role: Bytes,
    /// The keys that the link synchronizes ([`super::overlap::ScopeRecord`]).
    pub scope: Bytes,
    pub checkpoint: Bytes,
    /// Written by every transaction of a copy, to identify the synchronizer's revisions and to show progress in
    /// `status`.
    pub copied: Bytes,
    /// The [`Condition`], present only while replication is paused.
    pub condition: Bytes,
    pub promotion: Bytes,
    /// The record of a rejoin ([`super::rejoining::Rejoining`]).
    pub rejoin: Bytes,
    /// The leader's last contact with the primary ([`PrimaryContact`]).
    pub primary_contact: Bytes,
    /// The [`super::addresses::PrimaryAddresses`].
    pub primary_addresses: Bytes,
    /// The [`super::silence::PrimarySilence`].
    pub primary_silence: Bytes,
    /// The last [`super::sighting::Sighting`].
    pub primary_sighting: Bytes,
    /// The [`super::holds::HoldFaultRecord`].
    pub hold_fault: Bytes,
    /// The primary's plain keys that had a lease when the leader last listed them.
    pub leased_keys: Bytes,
    /// The workloads that are not ready on the primary (`etcd_sync_model::workloads::on_primary`).
    pub unready_workloads: Bytes,
    /// The [`super::default_namespace::DefaultObjects`].
    pub default_objects: Bytes,
    /// The [`super::stored_elsewhere::StoredElsewhere`].
    pub stored_elsewhere: Bytes,
    /// Marks a promotion that starts the backends of webhooks first, until it has checked the pods that ran before them.
    pub staged_start: Bytes,
    /// Marks a promotion whose workloads have not all been ready yet.
    pub starting: Bytes,
    /// The result of the chart's last uninstall hook.
    pub uninstall_hook: Bytes,
    /// The [`NamespaceOrigins::left_behind`](crate::scope::pods::NamespaceOrigins::left_behind), as JSON.
    pub left_behind: Bytes,
    /// The Kubernetes prefixes below which a demoted cluster has this link's guards, as JSON.
    pub guarded_prefixes: Bytes,
    pub history: Bytes,
    /// The pending approval request, if any.
    pub approval_request: Bytes,
    /// The operator's approval, until it is used.
    pub approval: Bytes,
    /// Marker that announces a restore of the standby into a revision band ([`super::band::BandMark`]). Deleted after
    /// the restore.
    pub revision_bump_marker: Bytes,
    /// The standby revision up to which repairs were made while no session ran, as decimal text.
    pub repaired: Bytes,
    /// The [`super::read_back::ReadBack`] result. Deleted when a copy begins.
    pub read_back: Bytes,
    /// The kinds that are paused ([`super::paused::Paused`]); absent when none is.
    pub paused_kinds: Bytes,
    /// Marks that this cluster served users while the other was its standby. No copy into it may begin.
    pub served: Bytes,
    /// The monitor's last result. Deleted when a copy begins.
    pub verdict: Bytes,
    /// The name of the unfinished run, if any.
    pub open_run: Bytes,
    /// Prefix of the journal: one entry for each run of a failover command (`etcd_sync_model::journal::Run`).
    pub journal_prefix: Bytes,
    /// Prefix of the lock keys of the commands that execute a run.
    pub runner_prefix: Bytes,
    /// Prefix of the election's keys.
    pub leader_prefix: Bytes,
    /// Prefix of the ledger of local keys: one key for each, empty or [`super::ledger::UNKNOWN_ORIGIN`].
    pub local_prefix: Bytes,
    /// Prefix of the entries for synchronized keys that other clients changed on the standby, or whose value the
    /// standby refuses ([`super::too_large::TooLarge`]).
    pub edited_prefix: Bytes,
    /// Prefix of the [`FilteredOwners`](crate::scope::filtered_owners::FilteredOwners): one empty entry for each.
    pub filtered_prefix: Bytes,
    /// Prefix of the values that were saved before a deletion or overwrite that might lose data.
    pub saved_prefix: Bytes,
    /// Prefix of the waiting objects ([`super::waiting`]).
    pub waiting_prefix: Bytes,
    /// Prefix of the records of the holds ([`super::holds::HoldRecord`]), by the keys of their Leases.
    pub holds_prefix: Bytes,
    /// Values that were saved before this marker was written come from the standby's installation, and need no review.
    pub installation_saved: Bytes,
    /// Prefix of the revisions of a copy's transactions ([`super::commit_log`]).
    pub commit_log_prefix: Bytes,
    /// Prefix of all keys of the link.
    pub root: Bytes,
}

impl StateKeys {
    pub fn new(link: &str) -> Self {
        let name = |suffix: &str| Bytes::from(format!("/etcd-sync/{link}/{suffix}"));
        StateKeys {
            role: Bytes::from_static(ROLE),
            scope: name("scope"),
            checkpoint: name("checkpoint"),
            copied: name("copied"),
            condition: name("condition"),
            promotion: Bytes::from_static(PROMOTION),
            rejoin: name("rejoin"),
            primary_contact: name("primary-contact"),
            primary_addresses: name("primary-addresses"),
            primary_silence: name("primary-silence"),
            primary_sighting: name("primary-sighting"),
            hold_fault: name("hold-fault"),
            leased_keys: name("leased-keys"),
            unready_workloads: name("unready-workloads"),
            default_objects: name("default-objects"),
            stored_elsewhere: name("stored-elsewhere"),
            staged_start: name("staged-start"),
            starting: name("starting"),
            uninstall_hook: name("uninstall-hook"),
            left_behind: name("left-behind"),
            guarded_prefixes: name("guarded-prefixes"),
            history: name("history"),
            approval_request: name("question"),
            approval: name("acceptance"),
            revision_bump_marker: name("band"),
            repaired: name("repaired"),
            read_back: name("read-back"),
            paused_kinds: name("paused-kinds"),
            served: name("served"),
            verdict: name("verdict"),
            open_run: name("open-run"),
            journal_prefix: name("journal/"),
            runner_prefix: name("runner/"),
            leader_prefix: name("leader/"),
            local_prefix: name("local/"),
            edited_prefix: name("edited/"),
            filtered_prefix: name("filtered/"),
            saved_prefix: name("saved/"),
            waiting_prefix: name("waiting/"),
            holds_prefix: name("holds/"),
            installation_saved: name("installation-saved"),
            commit_log_prefix: name("own-revisions/"),
            root: name(""),
        }
    }

    pub fn journal_entry(&self, run: &str) -> Bytes {
        [&self.journal_prefix[..], run.as_bytes()].concat().into()
    }

    pub fn local_entry(&self, key: &[u8]) -> Bytes {
        [&self.local_prefix[..], key].concat().into()
    }

    /// The inverse of [`Self::local_entry`], or `None` for any other key.
    pub fn local_key(&self, entry: &Bytes) -> Option<Bytes> {
        entry.starts_with(&self.local_prefix).then(|| entry.slice(self.local_prefix.len()..))
    }

    /// The entry for a synchronized key that another client changed.
    pub fn edited_entry(&self, key: &[u8]) -> Bytes {
        [&self.edited_prefix[..], key].concat().into()
    }

    /// The inverse of [`Self::edited_entry`], or `None` for any other key.
    pub fn edited_key(&self, entry: &Bytes) -> Option<Bytes> {
        entry.starts_with(&self.edited_prefix).then(|| entry.slice(self.edited_prefix.len()..))
    }

    pub fn saved_entry(&self, key: &[u8]) -> Bytes {
        [&self.saved_prefix[..], key].concat().into()
    }

    pub fn waiting_entry(&self, key: &[u8]) -> Bytes {
        [&self.waiting_prefix[..], key].concat().into()
    }

    /// The range of the waiting entries whose objects are in `range`, which must have an end.
    pub fn waiting_range(&self, range: &KeyRange) -> KeyRange {
        KeyRange { start: self.waiting_entry(&range.start), end: self.waiting_entry(&range.end) }
    }

    /// The inverse of [`Self::waiting_entry`], or `None` for any other key.
    pub fn waiting_key(&self, entry: &Bytes) -> Option<Bytes> {
        entry.starts_with(&self.waiting_prefix).then(|| entry.slice(self.waiting_prefix.len()..))
    }

    pub fn hold_entry(&self, key: &[u8]) -> Bytes {
        [&self.holds_prefix[..], key].concat().into()
    }

    /// Whether `key` is a marker, which identifies the transactions that write it as the synchronizer's.
    pub fn marks_own_revision(&self, key: &[u8]) -> bool {
        key == &self.checkpoint[..] || key == &self.copied[..]
    }
}

named_enum! {
    /// The names appear in reports and metrics.
    #[derive(Deserialize)]
    Phase::name {
        /// The first copy is not complete: the standby is not consistent with any revision of the primary yet.
        FirstSync = "first-sync",
        /// A resync is in progress, so the standby matches no single revision.
        Resync = "resync",
        /// The standby is consistent with exactly the checkpoint's revision.
        Streaming = "streaming",
    }
}

/// The replication position. It advances only in the transaction that carries the data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The [format](super::format) of all state keys of the link.
    pub format: u32,
    #[serde(default, rename = "base_format")]
    pub completeness: Completeness,
    #[serde(default, skip_serializing_if = "Mode::is_default")]
    pub mode: Mode,
    #[serde(default, skip_serializing_if = "PodRules::is_default")]
    pub pods: PodRules,
    /// The primary's cluster id.
    pub primary: ClusterId,
    pub phase: Phase,
    /// Everything up to this revision of the primary is applied (all of it when `offset` is 0).
    pub revision: PrimaryRevision,
    /// When not 0: only the first `offset` changes of `revision` are applied.
    pub offset: u64,
    /// Epoch of the leader that wrote the checkpoint.
    pub epoch: StandbyRevision,
    /// Incremented by every write, so that each value is unique. The fence compares values.
    pub writes: u64,
    /// The last applied change, which identifies the primary's history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub witness: Option<Witness>,
    /// Fingerprint of the scope at the time of the write.
    pub scope: String,
    /// The ledger of local keys is complete up to this revision of the standby.
    pub seen: StandbyRevision,
    /// The synchronizer's acknowledged commits after `seen`.
    #[serde(default, skip_serializing_if = "OwnRevisions::is_empty")]
    pub own: OwnRevisions,
    /// The standby's revision before the link's first write. Older values were not synchronized.
    pub base: StandbyRevision,
    /// Time of the write, by the writer's clock.
    pub at_ms: UnixMs,
    /// Deletions that the operator approved in `rejoin`, in addition to the limit. Cleared when the copy ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_deletions: Option<u64>,
    /// During a first sync into a newly installed standby: the end of the installation, in Unix seconds. The objects
    /// from before it are replaced without an approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub installed_until: Option<i64>,
    /// The running first sync replaces only objects from the standby's installation. See
    /// [`StateKeys::installation_saved`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_only_installation: bool,
}

impl Checkpoint {
    /// The format that is written. Releases that cannot lift every guard refuse it.
    pub const FORMAT: u32 = 6;

    /// Whether a failover has stopped replication to rewind the standby, and has not finished.
    pub fn is_rewinding(&self) -> bool {
        self.completeness == Completeness::Rewinding
    }

    /// The last revision of the primary that is completely applied.
    pub fn applied(&self) -> PrimaryRevision {
        self.revision - Revision::from(self.offset > 0)
    }

    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("a checkpoint has only plain fields").into()
    }
}

/// A backlog that has made no progress for this many milliseconds counts as stalled.
pub const STALLED_MS: u64 = 30_000;

/// The leader's last recorded contact with the primary. It is written periodically, so the primary may have accepted
/// later writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PrimaryContact {
    /// The primary's revision at that time.
    pub revision: PrimaryRevision,
    /// By the leader's clock.
    pub at_ms: UnixMs,
    /// Changes had been waiting for [`STALLED_MS`], and none was applied in that time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stalled: bool,
}

/// A state record that cannot be decoded. Nothing is written while it exists.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadRecord {
    /// Written by another version.
    #[error(
        "the {what} has format {found}, but this program reads only formats up to {known}. Run the version that wrote \
         it"
    )]
    OtherFormat { what: &'static str, found: u32, known: u32 },
    #[error("the {what} cannot be read ({problem}): something else wrote to the pair's state directory")]
    Unreadable { what: &'static str, problem: String },
}

impl BadRecord {
    /// Decodes a JSON record whose `format` is at most `known`. Unknown fields are ignored.
    pub fn decode<T: DeserializeOwned>(what: &'static str, known: u32, value: &[u8]) -> Result<T, Self> {
        #[derive(Deserialize)]
        struct Format {
            format: u32,
        }
        let unreadable = |error: serde_json::Error| BadRecord::Unreadable { what, problem: error.to_string() };
        let Format { format: found } = serde_json::from_slice(value).map_err(unreadable)?;
        if found > known {
            return Err(BadRecord::OtherFormat { what, found, known });
        }
        serde_json::from_slice(value).map_err(unreadable)
    }
}

/// Why replication is paused, as `status` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    #[serde(default)]
    pub reason: PauseReason,
    /// The cause and the fix, for display.
    pub paused: String,
    /// Start of the pause.
    pub since_ms: UnixMs,
    /// The replica that reported the pause.
    pub holder: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checkpoint() -> Checkpoint {
        Checkpoint {
            primary: ClusterId(0xcdf8_18a1_94e3_a8f1),
            revision: PrimaryRevision(12),
            offset: 3,
            epoch: StandbyRevision(7),
            witness: Witness::new(b"/registry/a", PrimaryRevision(12), Some(b"v"), true),
            scope: "00".into(),
            seen: StandbyRevision(9),
            base: StandbyRevision(1),
            at_ms: UnixMs(1),
            ..crate::link::fixture::checkpoint()
        }
    }

    #[test]
    fn a_checkpoint_survives_the_round_trip() {
        assert_eq!(Checkpoint::decode(&checkpoint().encode()), Ok(checkpoint()));
        let accepted = Checkpoint { accepted_deletions: Some(7), ..checkpoint() };
        assert_eq!(Checkpoint::decode(&accepted.encode()), Ok(accepted));
    }

    #[test]
    fn newer_format_and_invalid_json_give_different_errors() {
        let newer = String::from_utf8(checkpoint().encode().to_vec()).unwrap().replace("\"format\":6", "\"format\":7");
        assert_eq!(
            Checkpoint::decode(newer.as_bytes()),
            Err(BadRecord::OtherFormat { what: "checkpoint", found: 7, known: 6 })
        );
        assert!(matches!(Checkpoint::decode(b"rubbish"), Err(BadRecord::Unreadable { .. })));
    }

    #[test]
    fn conditions_of_earlier_and_later_releases_are_readable() {
        for (field, reason) in [
            ("", PauseReason::Unknown),
            (r#""reason":"no_space","#, PauseReason::NoSpace),
            (r#""reason":"newer","#, PauseReason::Unknown),
        ] {
            let stored = format!(r#"{{{field}"paused":"why","since_ms":1,"holder":"pod"}}"#);
            assert_eq!(serde_json::from_str::<Condition>(&stored).unwrap().reason, reason);
        }
    }

    #[test]
    fn entry_keys_map_back_to_object_keys() {
        let keys = StateKeys::new("default");
        let entry = keys.local_entry(b"/registry/\xff");
        assert_eq!(keys.local_key(&entry), Some(Bytes::from_static(b"/registry/\xff")));
        assert_eq!(keys.local_key(&keys.role), None);
        let entry = keys.waiting_entry(b"/registry/persistentvolumes/a");
        assert_eq!(entry, "/etcd-sync/default/waiting//registry/persistentvolumes/a");
        assert_eq!(keys.waiting_key(&entry), Some(Bytes::from_static(b"/registry/persistentvolumes/a")));
    }
}
