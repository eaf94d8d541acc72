//! The reasons why a session cannot start or continue.

use bytes::Bytes;
use common_text::{UnixMs, count};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::approval::{ApprovalRequest, Evidence, Losses, Topic};
use etcd_sync_core::link::guards::Readers;
use etcd_sync_core::link::history::Contradiction;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::same_id::SameId;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::BadRecord;
use etcd_sync_core::revision::PrimaryRevision;

use crate::deletion_limits::{SAVED_BYTES_MAX, SAVED_KEYS_MAX};

/// Maximum number of namespaces that a message names.
const NAMESPACES_NAMED_MAX: usize = 50;

/// Maximum number of keys that a message names.
const KEYS_NAMED_MAX: usize = 5;

/// The location on the primary of a value that cannot be decrypted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encrypted {
    pub key: Bytes,
    pub revision: PrimaryRevision,
}

/// The reason for a pause. The synchronizer writes no data and checks again later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionRefusal {
    /// The standby's role forbids writing.
    #[error(
        "the role of this standby is {found}, not \"standby\". It was promoted and serves users now, or it was \
         demoted. This is expected after a switch. `etcd-sync status` shows how to restore replication"
    )]
    Promoted {
        /// The stored role, quoted for display.
        found: String,
    },
    #[error(
        "this cluster served users while the other cluster was its standby, but the other cluster cannot be read or no \
         longer has a record of that. A copy would overwrite the users' data here. Recover the other cluster, or \
         synchronize into it again, to end this pause. To make this cluster the standby instead, delete {key} in its \
         etcd"
    )]
    ServedUsers { key: String },
    #[error(
        "a failover has stopped replication to rewind this standby. To finish it, run `etcd-sync failover` again. To \
         resume replication with a resync, run `etcd-sync journal --abandon`"
    )]
    Rewinding,
    #[error(
        "this cluster ({cluster}) is the old primary. A copy would lose the writes that it accepted since the \
         promotion. `etcd-sync status` shows how to restore replication"
    )]
    OldPrimary { cluster: ClusterId },
    /// The primary was promoted by hand: this cluster may be the old primary, whose writes a copy would overwrite.
    #[error(
        "the primary was promoted, but its key {key}, which names the old primary, is missing. This cluster may be the \
         old primary. Write the key (docs/manual-steps.md, Promotion by hand). Then, if this cluster is the old \
         primary, run `etcd-sync rejoin`"
    )]
    PromotionUnrecorded { key: String },
    /// The role was removed by hand.
    #[error(
        "the role of this standby is missing, although a synchronizer has run here before (pair {links}). Somebody \
         deleted {key}. Find out who promoted or cleaned this cluster. To continue, set that key to \"standby\""
    )]
    RoleMissing {
        key: String,
        /// The links that have run.
        links: String,
    },
    #[error("{}", SameId(*cluster))]
    SameCluster { cluster: ClusterId },
    #[error(
        "the primary is a copy of this standby, or the reverse: both have the identity {identity} in the key \
         /etcd-sync/identity. One was restored from the other's backup. Check --primary-endpoints and \
         --standby-endpoints. If the restore is intended, delete the key in the restored cluster"
    )]
    CopyOfStandby { identity: String },
    #[error(
        "the primary is itself a standby (pair {links}), so replication would run in the wrong direction. Check \
         --primary-endpoints. `etcd-sync status` shows how to continue"
    )]
    PrimaryIsStandby { links: String },
    #[error(
        "the primary is cluster {found}, but this pair was made with cluster {recorded}. The endpoints are wrong, or \
         the primary was rebuilt or restored. If it is the right cluster, run `etcd-sync accept` to see and approve \
         what this standby would lose. If the standby has the newer data, `etcd-sync status` shows how to keep it"
    )]
    OtherPrimary { recorded: ClusterId, found: ClusterId },
    #[error(
        "the primary's history is not the one this standby was synchronized from: {evidence}. The primary was probably \
         restored from a backup. To follow it, run `etcd-sync accept` to see and approve what this standby would lose. \
         If the standby has the newer data, `etcd-sync status` shows how to keep it"
    )]
    OtherHistory { evidence: Evidence },
    /// A cluster's Raft status contradicts the record, but one more log entry is needed to be sure.
    #[error(
        "the {side}'s Raft log may not match the recorded one: {contradiction}. Either the cluster was restored from a \
         backup, or the member that answered has just joined. The cluster's next write will show which"
    )]
    HistoryInDoubt { side: Side, contradiction: Contradiction },
    #[error(
        "the standby's etcd was restored from a backup: {contradiction}. This pair's record was restored with it and is \
         from {from}. If this cluster was promoted since then, do not replicate into it: uninstall this synchronizer. \
         Otherwise run `etcd-sync accept`"
    )]
    StandbyRestored {
        contradiction: Contradiction,
        /// Time of the restored checkpoint, in UTC.
        from: String,
    },
    #[error(
        "the primary has no key under the synchronized prefixes. Check the endpoints and --prefix. For an etcd without \
         Kubernetes, set `all-keys: true`, or `prefix: none` and `plain-prefix`. If the primary is really empty, run `etcd-sync accept` to see and approve what this standby would lose"
    )]
    EmptyPrimary,
    #[error(
        "the primary has much less to synchronize than this standby. The two may be swapped, or this synchronizer may \
         be installed on the cluster that serves users. Check --primary-endpoints and --standby-endpoints. If they are \
         correct, run `etcd-sync accept`"
    )]
    Swapped,
    /// A copy would end or replace workloads of the standby.
    #[error(
        "the standby runs or has workloads that a copy would end or replace, in these namespaces: {}. Check that the \
         endpoints are not swapped. Then name each namespace in one setting: --exclude-namespace keeps the standby's \
         workloads, --block-namespace copies the primary's and blocks their pods, and --run-namespace copies them and \
         lets them run. If a namespace is excluded already, it has copied workloads: delete them, or block or run it",
        common_text::first(namespaces, namespaces.len() as u64, NAMESPACES_NAMED_MAX)
    )]
    Undecided { namespaces: Vec<String> },
    /// Running programs would miss the objects that begin to wait.
    #[error("{0}")]
    Readers(Readers),
    /// A first sync would replace more of the standby's own values than the limits allow.
    #[error(
        "the first sync would replace {replaced} of the {keys} values that this standby already has, which needs an \
         approval. The endpoints may be swapped, or this synchronizer may be installed on the cluster that serves \
         users. Check --primary-endpoints and --standby-endpoints. If they are correct, run `etcd-sync accept`, which \
         saves the values first"
    )]
    Overwrites {
        /// Number of values, as far as counted.
        replaced: u64,
        /// Number of the standby's keys in scope.
        keys: u64,
    },
    #[error(
        "since the approval, clients have written more values on this standby than it can save. Stop them, and check \
         that the endpoints are not swapped. Then run `etcd-sync accept` again"
    )]
    EditedAfterApproval,
    #[error(
        "an application is using this standby: it has or had keys with a live lease below {}. The first sync would replace \
         that application's other keys, and it may act on them, as Patroni does by promoting a standby cluster. Stopping \
         it is not enough: exclude its prefix, or move it elsewhere and delete its keys here. Also check that the \
         endpoints are not swapped. If it may get the primary's keys, run `etcd-sync accept`",
        prefixes.join(", ")
    )]
    LeasedKeys { prefixes: Vec<String> },
    /// The finalizers of an object often delete something real, such as a disk or a backup.
    #[error(
        "a copy would replace the standby's own {}. The garbage collector would then delete {}, whose finalizers may \
         destroy data outside the cluster. To keep the standby's objects, exclude the replaced keys with --rule. \
         Otherwise, run `etcd-sync accept`",
        common_text::first(&owners.first, owners.overwrites, KEYS_NAMED_MAX),
        common_text::first(dependents, dependents.len() as u64, KEYS_NAMED_MAX)
    )]
    Orphans { owners: Box<Losses>, dependents: Vec<String> },
    /// A copy exceeds the deletion limits.
    #[error(
        "this copy would {}, out of {} on the standby. That is more than the limit. These changes were not applied. \
         Review them with `etcd-sync plan`. If they are intended, run `etcd-sync accept`",
        describe(losses), count(*synchronized_keys, "synchronized key")
    )]
    Deletions {
        /// The losses counted so far.
        losses: Box<Losses>,
        /// Number of synchronized keys.
        synchronized_keys: u64,
    },
    #[error(
        "the primary may have been restored from a backup: its history cannot be verified. A resync would {}, and the \
         standby can save only {} values and {} MiB in total. Review the changes with `etcd-sync plan`. If they are \
         intended, run `etcd-sync accept`",
        describe(losses), SAVED_KEYS_MAX, SAVED_BYTES_MAX >> 20
    )]
    Unproved { losses: Box<Losses> },
    #[error(
        "the brake is on: {evidence}. The changes received so far would delete {}. These deletions were \
         not applied. If they are intended, run `etcd-sync accept` to see and approve what this standby would lose. If \
         they are a mistake, this standby still has the keys, and `etcd-sync status` shows how to keep them",
        stopped_deletions(evidence, losses)
    )]
    Brake { evidence: Evidence, losses: Box<Losses> },
    #[error(
        "the value of {key} cannot be decrypted ({why}). It was not written, because one such value makes all objects \
         of its kind unreadable for the standby's API server. Use the same encryption configuration for both API \
         servers and for --encryption-config"
    )]
    Undecryptable {
        key: String,
        /// The decryption error. Never contains part of the value.
        why: String,
        encrypted: Encrypted,
    },
    #[error(
        "the standby has more than {limit} keys in scope that the primary does not have. It looks like a cluster in \
         use. Check --standby-endpoints, or narrow the scope"
    )]
    TooManyLocalKeys { limit: usize },
    /// The index of waiting objects would exceed its memory limit.
    #[error(
        "more than {limit} volumes and claims of the primary would be waiting objects on the standby. Exclude some \
         with --rule or --exclude-namespace"
    )]
    TooManyWaiting { limit: usize },
    #[error(transparent)]
    Checkpoint(#[from] BadRecord),
}

impl SessionRefusal {
    pub fn reason(&self) -> PauseReason {
        match self {
            SessionRefusal::ServedUsers { .. } => PauseReason::ServedUsers,
            SessionRefusal::Rewinding => PauseReason::Rewinding,
            SessionRefusal::Promoted { .. } => PauseReason::Promoted,
            SessionRefusal::OldPrimary { .. } => PauseReason::OldPrimary,
            SessionRefusal::PromotionUnrecorded { .. } => PauseReason::PromotionUnrecorded,
            SessionRefusal::RoleMissing { .. } => PauseReason::RoleMissing,
            SessionRefusal::SameCluster { .. } => PauseReason::SameCluster,
            SessionRefusal::CopyOfStandby { .. } => PauseReason::CopyOfStandby,
            SessionRefusal::PrimaryIsStandby { .. } => PauseReason::PrimaryIsStandby,
            SessionRefusal::OtherPrimary { .. } => PauseReason::OtherPrimary,
            SessionRefusal::OtherHistory { .. } => PauseReason::OtherHistory,
            SessionRefusal::HistoryInDoubt { .. } => PauseReason::HistoryInDoubt,
            SessionRefusal::StandbyRestored { .. } => PauseReason::StandbyRestored,
            SessionRefusal::EmptyPrimary => PauseReason::EmptyPrimary,
            SessionRefusal::Swapped => PauseReason::Swapped,
            SessionRefusal::Undecided { .. } | SessionRefusal::Readers(_) => PauseReason::Undecided,
            SessionRefusal::Overwrites { .. }
            | SessionRefusal::EditedAfterApproval
            | SessionRefusal::LeasedKeys { .. }
            | SessionRefusal::Orphans { .. } => PauseReason::Overwrites,
            SessionRefusal::Deletions { .. } => PauseReason::DeletionLimits,
            SessionRefusal::Unproved { .. } => PauseReason::Unproved,
            SessionRefusal::Brake { .. } => PauseReason::Brake,
            SessionRefusal::Undecryptable { .. } => PauseReason::UndecryptableValue,
            SessionRefusal::TooManyLocalKeys { .. } => PauseReason::TooManyLocalKeys,
            SessionRefusal::TooManyWaiting { .. } => PauseReason::TooManyWaiting,
            SessionRefusal::Checkpoint(_) => PauseReason::BadCheckpoint,
        }
    }

    /// The contents of the approval request, or `None` if this refusal cannot be approved.
    fn topic(&self) -> Option<(Topic, Evidence, Option<Losses>)> {
        Some(match self {
            SessionRefusal::OtherPrimary { recorded, found } => {
                (Topic::OtherPrimary, Evidence::OtherCluster { recorded: *recorded, found: *found }, None)
            }
            SessionRefusal::OtherHistory { evidence } => (Topic::OtherHistory, evidence.clone(), None),
            SessionRefusal::StandbyRestored { contradiction, from } => (
                Topic::StandbyRestored,
                Evidence::StandbyRaft { contradiction: *contradiction, from: from.clone() },
                None,
            ),
            SessionRefusal::EmptyPrimary => (Topic::EmptyPrimary, Evidence::EmptyPrimary, None),
            SessionRefusal::Swapped => (Topic::EmptyPrimary, Evidence::SmallerPrimary, None),
            // List no losses, because an approval of the listed groups would not save the values.
            SessionRefusal::Overwrites { .. } => (Topic::Deletions, Evidence::OverwriteLimit, None),
            SessionRefusal::EditedAfterApproval => (Topic::Deletions, Evidence::EditedAfterApproval, None),
            SessionRefusal::LeasedKeys { prefixes } => {
                (Topic::Deletions, Evidence::LeasedKeys { prefixes: prefixes.clone() }, None)
            }
            SessionRefusal::Orphans { owners, .. } => {
                let named = owners.first.iter().take(KEYS_NAMED_MAX).cloned().collect();
                (Topic::Deletions, Evidence::Orphans { owners: named }, Some((**owners).clone()))
            }
            SessionRefusal::Deletions { losses, .. } => {
                (Topic::Deletions, Evidence::DeletionLimit, Some((**losses).clone()))
            }
            SessionRefusal::Unproved { losses } => (Topic::Unproved, Evidence::SaveLimit, Some((**losses).clone())),
            SessionRefusal::Brake { evidence, losses } => (Topic::Brake, evidence.clone(), Some((**losses).clone())),
            _ => return None,
        })
    }

    /// The request to store, or `None` if this refusal cannot be approved. `primary` is the current cluster ID.
    pub fn approval_request(&self, primary: ClusterId, asked_ms: UnixMs, holder: &str) -> Option<ApprovalRequest> {
        let (topic, evidence, losses) = self.topic()?;
        let holder = holder.to_owned();
        Some(ApprovalRequest { format: ApprovalRequest::FORMAT, topic, evidence, primary, losses, asked_ms, holder })
    }
}

/// The deletions that the brake has stopped. They are "more" only if others had passed it.
fn stopped_deletions(evidence: &Evidence, losses: &Losses) -> String {
    let have_passed = matches!(evidence, Evidence::Brake { applied: Some(_), .. });
    let keys = count(losses.deletions, if have_passed { "more key" } else { "key" });
    if losses.first.is_empty() { keys } else { format!("{keys} ({})", losses.summary()) }
}

fn describe(losses: &Losses) -> String {
    format!("delete {} and overwrite {} with older data", count(losses.deletions, "key"), losses.overwrites)
}
