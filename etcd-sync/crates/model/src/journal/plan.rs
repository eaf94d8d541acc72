//! The plan of a run. Actions are stored and compared; their text is only for display.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use common_text::count;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_undo_log::Moment;
use serde::{Deserialize, Serialize};

use super::Step;

/// One step of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedStep {
    pub step: Step,
    pub action: Action,
}

/// A step whose plan a later attempt changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replanned {
    pub step: Step,
    /// The index of that attempt.
    pub attempt: usize,
    pub previous: Action,
}

/// The work of a step, with its parameters. The names of variants and fields are a storage format.
///
/// - A `command` is [redacted](super::redact::redacted_command). Without one, the operator does the work, except that a
///   restart's command is an optional hook for Elasticsearch.
/// - `Restart` lists the standby's selectors, then those for the workload clusters.
/// - A rejoin or discard that starts after the role change does not know the earlier steps' parameters.
/// - `Described` has the text of another release's action that has no equivalent here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case", rename_all_fields = "camelCase")]
pub enum Action {
    Skip { reason: SkipReason },
    Preflight,
    Repair { keys: u64 },
    RestartIfInstalled { selectors: Vec<String>, command: Option<String> },
    Demote { endpoints: Vec<String> },
    StopWriters { command: Option<String> },
    Drain,
    Compare,
    StopReplication,
    SaveNewer,
    Rewind(RewindTarget),
    Promote { endpoints: Vec<String> },
    Activate,
    CheckClientPort,
    UpdateDns { domain: String, addresses: Vec<String>, server: String },
    SwitchDns { domain: String, addresses: Vec<String>, command: Option<String> },
    VerifyDns { addresses: Vec<String> },
    ResolveInPod { domain: String, pod: String },
    Restart { selectors: Vec<String>, workload_clusters: Option<u64>, command: Option<String> },
    Start,
    FindDivergence { revision: Option<StandbyRevision> },
    Save { values: u64, file: String },
    SaveReplaced,
    BecomeStandby { cluster: Option<ClusterId>, primary: ClusterId },
    Copy { deletions: u64, overwrites: u64, creations: u64 },
    ResumeCopy,
    StopDiscardedWriters { endpoints: String, command: Option<String> },
    AwaitIdle,
    SaveDiscarded { values: u64, file: String },
    ReturnToWaiting { objects: Option<u64> },
    ReversePromotion { discarded: String, kept: String },
    ClearDemotion { endpoints: Option<String> },
    UndoPromotion { run: String },
    RestoreDns { domain: String, addresses: BTreeSet<IpAddr> },
    RestoreGuards,
    Described { text: String },
}

/// The moment to which a failover rewinds the standby.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RewindTarget {
    /// The value of `--to`. A relative time keeps its first meaning when the command is repeated.
    pub given: String,
    pub moment: Moment,
    /// The value of `--accept-destroyed`, or 0.
    pub destroyed_max: u64,
}

/// The reason why a step has nothing to do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum SkipReason {
    #[error("--mark-primary-demoted=false is set")]
    DemotionDisabled,
    #[error("--domain is not set")]
    NoDomain,
    #[error("--lookup-pod is not set")]
    NoLookupPod,
    #[error("--standby-api-server is not set")]
    NoApiServer,
    #[error("no Kubernetes")]
    NoKubernetes,
    #[error("nothing to restart")]
    NothingToRestart,
    #[error("nothing to save")]
    NothingToSave,
    #[error("the primary has no demotion mark")]
    NotDemoted,
    #[error("the primary is down, or --despite-live-primary is set")]
    PrimaryDown,
    #[error("it is left to you")]
    Manual,
    /// The step's client could not be created because of this error. A failover continues without it.
    #[error("{0}")]
    Unusable(String),
}

impl PlannedStep {
    pub fn is_skipped(&self) -> bool {
        matches!(self.action, Action::Skip { .. })
    }
}

impl From<SkipReason> for Action {
    fn from(reason: SkipReason) -> Action {
        Action::Skip { reason }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hook = |command: &Option<String>| {
            command.as_ref().map(|command| format!("; before Elasticsearch run {command}")).unwrap_or_default()
        };
        match self {
            Self::Skip { reason } => write!(f, "skipped: {reason}"),
            Self::Preflight => write!(f, "run the preflight checks"),
            Self::Repair { keys } => write!(f, "repair {} from the standby's history", count(*keys, "key")),
            Self::RestartIfInstalled { selectors, command } => {
                write!(f, "restart {}, if installed{}", selectors.join("; "), hook(command))
            }
            Self::Demote { endpoints } => write!(f, "mark the primary ({}) as demoted", endpoints.join(", ")),
            Self::StopWriters { command: Some(command) } => write!(f, "run {command}, and wait until writes stop"),
            Self::StopWriters { .. } => write!(f, "ask you to stop the primary's writers, and wait until writes stop"),
            Self::Drain => write!(f, "wait until the standby has caught up"),
            Self::Compare => write!(f, "compare all keys and values"),
            Self::StopReplication => write!(f, "block the synchronizers of this pair"),
            Self::SaveNewer => write!(f, "save the values that the rewind removes"),
            Self::Rewind(target) => write!(f, "return the standby to {}", target.moment),
            Self::Promote { endpoints } => write!(f, "make the standby ({}) primary", endpoints.join(", ")),
            Self::Activate => write!(f, "activate waiting objects, then start pods and controllers"),
            Self::CheckClientPort => write!(f, "check whether the old primary's etcd is reachable"),
            Self::UpdateDns { domain, addresses, server } => {
                write!(f, "point {domain} at {}, through {server}", addresses.join(", "))
            }
            Self::SwitchDns { domain, addresses, command } => match command {
                Some(command) => write!(f, "point {domain} at {}: run {command}", addresses.join(", ")),
                None => write!(f, "show the change that points {domain} at {}, and wait for it", addresses.join(", ")),
            },
            Self::VerifyDns { addresses } => write!(f, "wait until every name server returns {}", addresses.join(", ")),
            Self::ResolveInPod { domain, pod } => {
                write!(f, "look {domain} up in {pod}, restarting CoreDNS while the answer is old")
            }
            Self::Restart { selectors, workload_clusters, command } => {
                let clusters = workload_clusters.map(|number| format!(" in {}", count(number, "workload cluster")));
                write!(f, "restart {}{}{}", selectors.join("; "), clusters.unwrap_or_default(), hook(command))
            }
            Self::Start => write!(f, "wait for the webhooks, then until the workloads are ready"),
            Self::FindDivergence { revision } => match revision {
                None => write!(f, "find unsynchronized writes"),
                Some(StandbyRevision::ZERO) => write!(f, "find unsynchronized writes (point of divergence unknown)"),
                Some(revision) => write!(f, "find unsynchronized writes after revision {revision}"),
            },
            Self::Save { values, file } => write!(f, "save {} in {file}", count(*values, "value")),
            Self::SaveReplaced => write!(f, "save the values that will be deleted or replaced"),
            Self::BecomeStandby { cluster, primary } => match cluster {
                Some(cluster) => write!(f, "make cluster {cluster} the standby of cluster {primary}"),
                None => write!(f, "make this cluster the standby of cluster {primary}"),
            },
            Self::Copy { deletions, overwrites, creations } => {
                let deleted = count(*deletions, "key");
                let created = count(*creations, "key");
                write!(f, "delete {deleted}, replace {}, create {created}", count(*overwrites, "value"))
            }
            Self::ResumeCopy => write!(f, "copy the differences"),
            Self::StopDiscardedWriters { endpoints, command } => match command {
                Some(command) => write!(f, "run {command}, then wait until {endpoints} receives no writes"),
                None => write!(f, "you stop the writers of {endpoints}; wait until it receives no writes"),
            },
            Self::AwaitIdle => write!(f, "wait until this cluster receives no writes"),
            Self::SaveDiscarded { values, file } => write!(f, "save the dropped values ({values} now) in {file}"),
            Self::ReturnToWaiting { objects } => {
                let number = objects.map(|objects| format!(" ({objects} now)")).unwrap_or_default();
                write!(f, "make volumes and other objects wait again{number}")
            }
            Self::ReversePromotion { discarded, kept } => write!(f, "make {discarded} the standby of {kept}"),
            Self::ClearDemotion { endpoints: Some(endpoints) } => write!(f, "clear the demotion mark of {endpoints}"),
            Self::ClearDemotion { .. } => write!(f, "clear the primary's demotion mark, if it has one"),
            Self::UndoPromotion { .. } => write!(f, "make this cluster the standby of the old primary"),
            Self::RestoreDns { domain, addresses } => {
                write!(
                    f,
                    "point {domain} at {} again",
                    Vec::from_iter(addresses.iter().map(IpAddr::to_string)).join(", ")
                )
            }
            Self::RestoreGuards => write!(f, "restore the guards of a standby, and wait for its programs to stop"),
            Self::Described { text } => f.write_str(text),
        }
    }
}
