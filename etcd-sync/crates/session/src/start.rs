//! The inputs of a session, and the decision whether it resumes or copies.

mod continuity;

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{Revision, printable};
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::approval::Topic;
use etcd_sync_core::link::commit_log::CommitLog;
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::finished::Finished;
use etcd_sync_core::link::foreign::Damage;
use etcd_sync_core::link::format::Completeness;
use etcd_sync_core::link::guards::GuardChange;
use etcd_sync_core::link::history::RaftReading;
use etcd_sync_core::link::own_revisions::OwnRevisions;
use etcd_sync_core::link::paused::Skew;
use etcd_sync_core::link::state::{Checkpoint, Phase, ROLE_STANDBY, StateKeys};
use etcd_sync_core::link::waiting::Waiting;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::content::Kinds;
use etcd_sync_core::scope::filtered_owners::FilteredOwners;
use etcd_sync_core::scope::platform::PlatformObjects;
use etcd_sync_core::walk::PageBudget;

use self::continuity::{VerifiedHistory, verify_history};
use super::brake::{BrakeLimits, BrakeState};
use super::catch_up::CatchUp;
use super::clock::Now;
use super::deletion_limits::DeletionLimits;
use super::facts::{HistoryFacts, Trust};
use super::overwrites::Overwrites;
use super::refusal::SessionRefusal;
use crate::batch::BatchLimits;

#[derive(Clone, Debug)]
pub struct SessionConfig {
    pub limits: BatchLimits,
    /// Maximum number of transactions in flight during a copy.
    pub in_flight_max: usize,
    /// The stream pipelines transactions if its fastest commit takes this long. See [`super::PIPELINE_FROM_MS`].
    pub pipeline_from_ms: u64,
    /// Rate limit for a copy's reads from the primary. 0 means unlimited.
    pub copy_bytes_per_second: u64,
    /// Rate limit for the keys that a copy writes. 0 means unlimited.
    pub copy_writes_per_second: u64,
    /// Bytes of objects that a copy buffers for their families, see [`super::BUFFERED_BYTES_MAX`].
    pub buffered_bytes_max: usize,
    /// A copy reads a range with more keys in parts.
    pub part_keys_max: u64,
    /// Read large ranges as a stream instead of in parts.
    pub range_stream: bool,
    /// Minimum backlog, in changes, for which a resync is considered. See [`super::RESYNC_BACKLOG_MIN`].
    pub backlog_min: u64,
    /// Interval between checkpoint updates on an idle link.
    pub checkpoint_interval_ms: u64,
    pub deletion_limits: DeletionLimits,
    pub brake: BrakeLimits,
    /// Decrypts values that the API servers encrypt at rest.
    pub keyring: Arc<Keyring>,
    /// Also synchronize values that `keyring` cannot decrypt. The operator must ensure that the standby's API server
    /// can.
    pub accept_undecryptable: bool,
    /// Write the manifests that the undo log needs.
    pub undo_log: bool,
    /// Report every key written.
    pub detail: bool,
}

/// State that one session passes to the next in the same process. A new leader starts with [`CarryOver::first`].
#[derive(Clone, Debug, Default)]
pub struct CarryOver {
    /// The kinds that CRDs define.
    pub kinds: Kinds,
    /// Whether `kinds` is complete.
    pub kinds_known: bool,
    /// Keys that were deleted on the standby and are not repaired yet.
    pub lost: Vec<Bytes>,
    /// Keys of local objects that the primary's changes replace. The driver must save them, and check their dependents,
    /// before the next session runs.
    pub collisions: BTreeSet<Bytes>,
    /// The earliest time at which a session ends so that the driver removes an object in the place of a waiting one.
    pub(super) next_removal_ms: u64,
    /// Compare all keys while streaming.
    pub audit: bool,
    /// The page size that the last copy reached.
    pub page_budget: PageBudget,
    pub catch_up: CatchUp,
    /// The primary's Raft position at the last attempt to begin a session, if none has begun since.
    pub primary_reading: Option<RaftReading>,
    pub(super) brake: BrakeState,
    /// The synchronizer's revisions on the standby. The checkpoint stores only a few, and none for the last puts of a
    /// copy.
    pub(super) own: OwnRevisions,
    /// The index of the waiting values, so that the next start need not read all of them again.
    pub waiting: Arc<Waiting>,
}

impl CarryOver {
    /// The state for a new leader. It requests an audit, because operators restart a pod to force a full comparison.
    pub fn first() -> Self {
        CarryOver { audit: true, ..CarryOver::default() }
    }
}

/// Everything read from both clusters before a session, after leadership was won.
#[derive(Clone, Debug)]
pub struct Start {
    pub fence: Fence,
    /// Value of the role key. `None` is valid only if no link has run on this cluster.
    pub role: Option<Bytes>,
    pub checkpoint: Fact<Checkpoint>,
    /// The highest `mod_revision` of the `checkpoint` and `copied` keys, or 0 if both are absent.
    pub last_write: StandbyRevision,
    /// The `mod_revision` of the `copied` key, or 0 if it is absent.
    pub copied_revision: StandbyRevision,
    /// The revisions of earlier copies.
    pub commit_log: CommitLog,
    /// The values that a first sync would replace. See [`super::OverwriteCounter`].
    pub overwrites: Overwrites,
    /// The ledger of local keys.
    pub local_keys: Vec<Bytes>,
    pub filtered_owners: FilteredOwners,
    /// The standby's own bound claims. They stay, and the primary's claims of these names wait.
    pub own_claims: HashSet<Bytes>,
    /// Synchronized keys that other clients changed on the standby.
    pub edited_keys: Vec<Bytes>,
    /// Edited keys that are not repaired yet.
    pub damaged: Vec<(Bytes, Damage)>,
    /// Jobs that the standby has run and removed.
    pub finished: Vec<(Bytes, Finished)>,
    pub waiting: Waiting,
    pub skew: Skew,
    /// The standby's revision when all this was read.
    pub standby_revision: StandbyRevision,
    pub standby_cluster: ClusterId,
    pub primary_cluster: ClusterId,
    /// The [`etcd_sync_core::link::state::IDENTITY`], if it is equal on both clusters. That means that one cluster was
    /// restored from a backup of the other.
    pub same_identity: Option<String>,
    /// The primary's newest revision.
    pub primary_revision: PrimaryRevision,
    /// Number of the standby's keys below the synchronized prefixes. Counted only if the checkpoint can be resumed and
    /// the backlog may reach [`SessionConfig::backlog_min`].
    pub standby_keys: Option<u64>,
    /// Whether the primary has no key below the synchronized prefixes.
    pub primary_is_empty: bool,
    /// The endpoints look swapped: nothing was ever synchronized, and the standby has far more keys in scope than the
    /// primary.
    pub swapped: bool,
    /// Whether the primary has the checkpoint's witness. `None` if there is no witness or its revision is compacted.
    pub witness_recognized: Option<bool>,
    pub history: HistoryFacts,
    /// The links of the *primary*, if that is itself a standby.
    pub primary_standby_links: Vec<String>,
    pub diverged: Diverged,
    /// The links that have run on this standby. Read only if it has no role.
    pub previous_links: Vec<String>,
    pub carried: CarryOver,
    /// Resync even if the checkpoint could be resumed, for example after a compaction on either cluster.
    pub force_copy: bool,
    /// An earlier release wrote the checkpoint, with the same scope flags. The standby's keys that came into scope are in the ledger.
    pub is_upgrade: bool,
    /// An earlier release wrote the checkpoint, and keys have only left the scope since.
    pub is_narrowed: bool,
    /// The primary's platform objects, with `--workload-clusters`. They must be read after `primary_revision`.
    pub platform: PlatformObjects,
    /// The caller must have made this change before the session runs.
    pub guards: GuardChange,
    pub now: Now,
}

impl Start {
    /// The standby revisions that the synchronizer wrote, according to the stored state and the previous session.
    pub(super) fn own_revisions(&self, checkpoint: &Checkpoint) -> OwnRevisions {
        // Ignore inherited revisions after a restore, because the standby reuses their numbers.
        let carried_revisions = self.carried.own.iter().filter(|_| self.history.standby.contradiction.is_none());
        let verified = carried_revisions.chain(checkpoint.own.iter()).chain(self.commit_log.revisions());
        // A checkpoint cannot contain the revision of its own commit, so add its key's modification revision.
        verified.filter(|&revision| revision < self.last_write).chain([self.last_write]).collect()
    }
}

/// Creates the standby role unless a role or checkpoint exists. Call it only after all start checks have passed,
/// because the role would keep a wrongly named cluster from being used as a primary.
pub fn init_role(keys: &StateKeys) -> Txn {
    Txn {
        compares: vec![Compare::absent(keys.role.clone()), Compare::absent(keys.checkpoint.clone())],
        success: vec![Op::Put { key: keys.role.clone(), value: Bytes::from_static(ROLE_STANDBY), lease: 0 }],
        failure: vec![],
    }
}

/// How a session begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartMode {
    /// Stream the changes after the checkpoint.
    Resume(Checkpoint),
    /// Run a first sync or a resync.
    Copy {
        /// The first checkpoint of this copy.
        begin: Checkpoint,
        /// No synchronizer has ever written here.
        never_synchronized: bool,
        /// How far the primary's history is proved.
        trust: Trust,
        /// The backlog in revisions, if a resync was chosen although streaming was possible.
        backlog: Option<Revision>,
        /// The standby is still consistent with the recorded checkpoint, which therefore stays until the first write.
        is_consistent: bool,
    },
}

/// The primary's record of its own promotion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diverged {
    /// Cluster ID of the old primary.
    pub old_primary: Option<ClusterId>,
    /// The primary was promoted, but the old primary's ID was not recorded.
    pub unrecorded: bool,
    /// The primary was previously the standby of this link.
    pub on_this_link: bool,
}

/// Checks that the standby's role allows writes. `has_checkpoint` refers to this link. `ran` lists the links that have
/// run on the cluster, and matters only if it has no role.
pub fn role_allows(
    keys: &StateKeys,
    role: Option<&[u8]>,
    has_checkpoint: bool,
    ran: &[String],
    diverged: &Diverged,
    standby_cluster: ClusterId,
) -> Result<(), SessionRefusal> {
    let cluster = standby_cluster;
    let is_old_primary = diverged.old_primary.as_ref() == Some(&cluster);
    match role {
        // Each link must rejoin separately, although the first rejoin has already set the cluster's role.
        Some(role) if role == ROLE_STANDBY && (has_checkpoint || !is_old_primary || !diverged.on_this_link) => Ok(()),
        Some(role) if role != ROLE_STANDBY => {
            Err(SessionRefusal::Promoted { found: format!("\"{}\"", printable(role)) })
        }
        _ if is_old_primary => Err(SessionRefusal::OldPrimary { cluster }),
        _ if diverged.unrecorded => Err(SessionRefusal::PromotionUnrecorded { key: printable(&keys.promotion) }),
        // `init_role` creates the role after all other checks have passed.
        _ if ran.is_empty() => Ok(()),
        _ => Err(SessionRefusal::RoleMissing { key: printable(&keys.role), links: ran.join(", ") }),
    }
}

/// Decides whether the session resumes, copies or pauses.
pub fn decide_start(start: &Start, scope_fingerprint: &str) -> Result<StartMode, SessionRefusal> {
    let cluster = start.primary_cluster;
    if start.primary_cluster == start.standby_cluster {
        return Err(SessionRefusal::SameCluster { cluster });
    }
    role_allows(
        &start.fence.keys,
        start.role.as_deref(),
        start.checkpoint.exists(),
        &start.previous_links,
        &start.diverged,
        start.standby_cluster,
    )?;
    if let Some(identity) = &start.same_identity {
        return Err(SessionRefusal::CopyOfStandby { identity: identity.clone() });
    }
    if !start.primary_standby_links.is_empty() {
        return Err(SessionRefusal::PrimaryIsStandby { links: start.primary_standby_links.join(", ") });
    }
    let mut recorded = start.checkpoint.get()?;
    if recorded.as_ref().is_some_and(Checkpoint::is_rewinding) {
        return Err(SessionRefusal::Rewinding);
    }
    if let Some(recorded) = recorded.as_mut().filter(|_| start.is_narrowed) {
        scope_fingerprint.clone_into(&mut recorded.scope);
    }
    let approval_for = |topic| start.history.approval_for(topic, cluster, start.now.unix_ms);
    let verified = match &recorded {
        Some(recorded) => verify_history(start, recorded, cluster)?,
        None => VerifiedHistory { is_comparable: true, trust: Trust::FULL },
    };
    let is_comparable = verified.is_comparable;
    let decided = match &start.guards.undecided[..] {
        [] if start.guards.hiding.readers.0.is_empty() => Ok(()),
        [] => Err(SessionRefusal::Readers(start.guards.hiding.readers.clone())),
        namespaces => Err(SessionRefusal::Undecided { namespaces: namespaces.to_vec() }),
    };
    let mut backlog = None;
    if let Some(recorded) = &recorded
        && recorded.phase == Phase::Streaming
        && recorded.scope == scope_fingerprint
        && !recorded.pods.needs_resync_for(&start.guards.rules)
        && is_comparable
        && start.witness_recognized == Some(true)
        && !start.force_copy
        && !approval_for(Topic::Brake).is_some_and(|approval| approval.resync)
        && !start.skew.has_ended_pause()
    {
        let revisions = start.primary_revision - recorded.revision;
        if !start.carried.catch_up.prefers_copy(revisions, start.standby_keys) {
            return decided.map(|()| StartMode::Resume(recorded.clone()));
        }
        backlog = Some(revisions);
    }
    if start.primary_is_empty && approval_for(Topic::EmptyPrimary).is_none() {
        return Err(SessionRefusal::EmptyPrimary);
    }
    if start.swapped && approval_for(Topic::EmptyPrimary).is_none() {
        return Err(SessionRefusal::Swapped);
    }
    decided?;
    let same_scope = start.is_upgrade || recorded.as_ref().is_some_and(|recorded| recorded.scope == scope_fingerprint);
    // A resync for a new scope resets `seen` to 0, so such a resync can be recognized after an interruption.
    let other_scope = !same_scope
        || recorded
            .as_ref()
            .is_some_and(|recorded| recorded.phase == Phase::Resync && recorded.seen == StandbyRevision::ZERO);
    let streamed = recorded.as_ref().is_some_and(|recorded| recorded.phase == Phase::Streaming);
    let trust = match approval_for(Topic::Unproved) {
        Some(_) => Trust::FULL,
        // Keys that came into scope were never synchronized, so their values on the standby may be from any history.
        None if other_scope && verified.trust.floor > PrimaryRevision::ZERO => {
            Trust { proved: PrimaryRevision::ZERO, proves_by_value: false, other_scope, ..verified.trust }
        }
        None => Trust {
            proves_by_value: verified.trust.proves_by_value && same_scope && streamed,
            edits_unknown: start.is_upgrade,
            ..verified.trust
        },
    };
    let first = recorded.as_ref().is_none_or(|recorded| recorded.phase == Phase::FirstSync);
    let begin = Checkpoint {
        // The commit sets the completeness and the rules for pods. Until then, the session reports the recorded rules.
        format: Checkpoint::FORMAT,
        completeness: Completeness::Complete,
        mode: recorded.as_ref().map(|recorded| recorded.mode).unwrap_or_default(),
        pods: recorded.as_ref().map(|recorded| recorded.pods.clone()).unwrap_or_default(),
        primary: cluster,
        phase: if first { Phase::FirstSync } else { Phase::Resync },
        revision: recorded.as_ref().filter(|_| is_comparable).map_or(PrimaryRevision::ZERO, Checkpoint::applied),
        offset: 0,
        epoch: start.fence.epoch,
        writes: recorded.as_ref().map_or(0, |recorded| recorded.writes) + 1,
        witness: None,
        scope: scope_fingerprint.into(),
        // The ledger does not cover keys that were out of scope, whatever their age.
        seen: recorded.as_ref().filter(|_| same_scope).map_or(StandbyRevision::ZERO, |recorded| recorded.seen),
        own: recorded.as_ref().map(|recorded| recorded.own.clone()).unwrap_or_default(),
        base: recorded.as_ref().map_or(start.standby_revision, |recorded| recorded.base),
        at_ms: start.now.unix_ms,
        accepted_deletions: recorded
            .as_ref()
            .filter(|recorded| is_comparable && recorded.phase != Phase::Streaming)
            .and_then(|recorded| recorded.accepted_deletions),
        installed_until: start.overwrites.installed_until,
        is_only_installation: start.overwrites.is_only_installation,
    };
    let is_consistent = streamed && is_comparable && start.history.standby.contradiction.is_none();
    Ok(StartMode::Copy { begin, never_synchronized: recorded.is_none(), trust, backlog, is_consistent })
}
