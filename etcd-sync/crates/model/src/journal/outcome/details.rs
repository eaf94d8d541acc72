//! The typed part of an outcome. The names of variants and fields are a storage format.

use std::collections::BTreeSet;
use std::net::IpAddr;

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::journal::SkipReason;
use crate::saved::Location;

/// The facts behind an outcome's message: revisions, counts and places, but never the value of a key.
///
/// The step's parameters are in its [`Action`](crate::journal::Action). A field that is added later needs a default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case", rename_all_fields = "camelCase")]
pub enum Details {
    /// An error that is known only as text, or an outcome that an earlier release wrote. It is not stored.
    #[default]
    MessageOnly,
    /// The step had nothing to do, for a reason that a plan can also give.
    Skipped { reason: SkipReason },
    /// An earlier attempt was already past this step.
    EarlierAttempt,
    /// A safety check refused the step.
    Refused,
    /// The operator did not confirm at a prompt.
    NotConfirmed,
    /// The operator's command for this step succeeded.
    CommandSucceeded,
    /// The operator's command for this step failed or timed out.
    CommandFailed,
    /// etcd or the API server denied a request.
    PermissionDenied,
    /// The cluster's role does not allow the step.
    UnexpectedRole,
    /// Another run has demoted or promoted the cluster.
    OtherRun { run: String },
    /// This run was abandoned during the step.
    Abandoned,
    /// Concurrent writes or transient errors failed every try of a transaction.
    RetriesExhausted,
    /// The preflight ran. The lists name the checks that warned, and those that failed and were accepted.
    Checked { passed: u64, warnings: Vec<String>, accepted: Vec<String>, not_needed: u64 },
    /// Of the `keys` that other clients had deleted, `left` are not repaired.
    Repaired { keys: u64, left: u64 },
    /// The primary has this run's demotion mark.
    Demoted,
    /// The primary's etcd has no space for the demotion mark.
    NoSpace,
    /// The primary's demotion mark was removed.
    DemotionCleared,
    /// The cluster is idle at its `revision`.
    WritesStopped { revision: Revision },
    /// The cluster was not found to be idle.
    NotIdle,
    /// The standby has the primary's `revision`. `links_behind` do not stream, and were not awaited.
    Drained { revision: PrimaryRevision, links_behind: Vec<String> },
    /// The standby is still at the primary's `revision`, and has not reached `target`.
    Behind { revision: PrimaryRevision, target: PrimaryRevision, phase: Phase },
    /// Another link has not reached the primary's revision `target`.
    LinkBehind { link: String, target: PrimaryRevision },
    /// Replication is paused.
    Paused,
    /// The link has no leader.
    NoSynchronizer,
    /// The clusters have the same keys and values at the primary's `revision`.
    Equal { revision: PrimaryRevision, keys: u64 },
    /// The clusters differ at the primary's `revision`.
    Different { revision: PrimaryRevision, missed: u64, mismatched: u64 },
    /// The comparison ended before it had examined these differences.
    Unexamined { differences: u64 },
    /// Replication was stopped at the primary's `revision`.
    ReplicationStopped { revision: PrimaryRevision },
    /// The values that the run removes were saved.
    Saved { values: u64, place: Place },
    /// The keys returned to the primary's `revision`. Controllers keep changing `contested` keys.
    Rewound { revision: PrimaryRevision, keys: u64, contested: u64 },
    /// The standby became the primary. `revision`, `offset` and `phase` are those of its last checkpoint.
    Promoted {
        /// The promoted cluster's own revision.
        promoted_revision: StandbyRevision,
        revision: PrimaryRevision,
        offset: u64,
        phase: Phase,
        late_writes: LateWrites,
    },
    /// The numbers of waiting objects, by result, and of released holds. `other_links` have waiting objects or holds too.
    Activated {
        activated: u64,
        discarded: u64,
        waiting: u64,
        #[serde(default)]
        released: u64,
        other_links: Vec<String>,
    },
    /// The old primary's client port is open at these addresses.
    PortChecked { open: Vec<String> },
    /// The domain had these addresses already.
    DnsAlreadySet { addresses: BTreeSet<IpAddr> },
    /// A dynamic update changed the domain's addresses.
    DnsUpdated { before: BTreeSet<IpAddr>, after: BTreeSet<IpAddr> },
    /// The operator was asked to change the domain.
    DnsManual,
    /// The name servers and resolvers were queried. `complete` means that all return the new addresses.
    DnsChecked { complete: bool },
    /// The pod resolves the new addresses.
    ResolvedInPod { pod: String, coredns_restarts: u64 },
    /// No lookup in a pod returned the new addresses.
    NotResolvedInPod { coredns_restarts: u64 },
    /// No API server of the promoted cluster answers.
    NoApiServer,
    /// No pod was found to restart, or to run the lookup.
    NoPod,
    /// A restart of `pods` pods ran. The message lists the `problems`.
    Restarted { pods: u64, problems: u64, command_failed: bool },
    /// The workloads were started, as far as that was possible.
    Started(StartSummary),
    /// The old primary diverged after `revision`, which is 0 if unknown. The counts are its unsynchronized keys.
    Diverged { revision: StandbyRevision, compared_revision: StandbyRevision, written: u64, deleted: u64, older: u64 },
    /// Volumes and deferred objects wait again.
    ReturnedToWaiting { objects: u64 },
    /// The role cannot change until these links have saved their values.
    LinksNotSaved { links: Vec<String> },
    /// The cluster is the standby of the cluster with the ID `primary`.
    BecameStandby { primary: ClusterId },
    /// The new standby has its guards, and its programs have stopped.
    GuardsRestored,
    /// The copy reached the primary's `revision`. The other fields describe clients' writes during the command.
    Converged {
        revision: PrimaryRevision,
        saved: u64,
        place: Option<Place>,
        deleted: u64,
        /// The revisions that were compacted before their writes could be saved.
        compacted: Option<(StandbyRevision, StandbyRevision)>,
    },
    /// Details that this release cannot read. They are written back unchanged.
    #[serde(untagged)]
    Unknown(Value),
}

/// The result of starting the workloads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StartSummary {
    /// The number of workloads that should be ready, without those that were not ready on the old primary either.
    pub wanted: u64,
    pub ready: u64,
    /// The moment at which all were ready.
    pub ready_ms: Option<UnixMs>,
    /// The webhook configurations that have no backend.
    pub webhooks_down: Vec<String>,
    /// The start has stopped at those, and only their backends may have pods.
    pub pods_blocked: bool,
    /// The number of older pods that were restarted, because admission would change them.
    pub restarted: u64,
    /// The number of such pods that are left to the operator.
    pub not_restarted: u64,
    pub has_unchecked_pods: bool,
}

/// The result of checking the old primary for writes between the comparison and the promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LateWrites {
    Absent,
    Found,
    /// The run is a failover, or the old primary could not be read.
    Unchecked,
}

/// The stored form of a [`Location`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub enum Place {
    File { path: String },
    Etcd,
    Stdout,
}

impl Details {
    pub(super) fn is_message_only(&self) -> bool {
        matches!(self, Details::MessageOnly)
    }
}

impl Place {
    /// Parses a [`Location::name`], which is all that the record of a rejoin keeps.
    pub fn from_name(name: &str) -> Place {
        if name == Location::Etcd.name() {
            Place::Etcd
        } else if name == Location::Stdout.name() {
            Place::Stdout
        } else {
            Place::File { path: name.to_owned() }
        }
    }
}
