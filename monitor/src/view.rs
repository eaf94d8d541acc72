//! The JSON types of `/api/state` and the events.

use std::sync::Arc;

use common_text::{UnixMs, count};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::role::{DEMOTED, Role};
use etcd_sync_core::named_enum;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::compare::check::{Basis, CheckReport, ResourceCount, SourceRole};
use etcd_sync_model::situation;
use etcd_sync_model::status::GuardStatusJson;
use etcd_sync_model::workloads::WorkloadReport;
use etcd_sync_undo_log::Reach;
use serde::{Serialize, Serializer};

/// The full state, for a newly opened dashboard.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct State<'a> {
    pub version: &'static str,
    pub link: &'a str,
    pub primary_name: Option<&'a str>,
    pub standby_name: Option<&'a str>,
    /// The prefix that runs a command in this installation, such as `kubectl exec … --`.
    pub console: Option<&'a str>,
    pub now_ms: UnixMs,
    pub started_ms: UnixMs,
    pub check_interval_ms: u64,
    pub observed: Option<&'a Observed>,
    /// Oldest first.
    pub samples: Vec<&'a Sample>,
    pub running: Option<&'a Running>,
    /// Oldest first.
    pub results: Vec<&'a CheckResult>,
    /// The counts of the newest successful comparison.
    pub resources: &'a [ResourceCount],
}

/// One observation of both clusters.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Observed {
    pub at_ms: UnixMs,
    pub primary: Primary,
    pub standby: Standby,
    pub lag: Lag,
    pub headroom: Headroom,
    /// Whether the old primary still receives writes after this cluster's promotion; `None` if it is unreachable.
    pub old_primary_writes: Option<bool>,
    /// This cluster serves users, and the other one is its standby; `None`: not known.
    pub followed: Option<bool>,
    /// Whether the source was demoted. `None` if the role was not read, as for a cluster that is not a standby.
    pub source_role: Option<SourceRole>,
    /// The possible loss of a failover. `None` unless the standby is streaming and the primary is unreachable.
    pub loss: Option<PossibleLoss>,
    /// The advice of `status`, also while the pair replicates. `None` if it could not be read in time.
    #[serde(skip)]
    pub advice: Option<situation::AdviceReport>,
    /// The situation of the pair and the next steps. `None` while it replicates, unless the result cannot be stored.
    pub situation: Option<situation::AdviceReport>,
    /// The name of the situation, also while the pair replicates. `None` if it could not be read in time.
    pub state: Option<&'static str>,
    /// Whether the pair is protected. `None` if its state is not known.
    pub protected: Option<bool>,
    #[serde(flatten)]
    pub guards: GuardStatusJson,
    /// How far back the undo log reaches. `None` unless the standby has answered.
    pub rewind: Option<Reach>,
    /// The workloads after a promotion, until all have been ready.
    pub workloads: Option<WorkloadReport>,
}

impl Observed {
    /// Whether both clusters answer.
    pub fn can_compare(&self) -> bool {
        self.primary.reachable && self.standby.reachable
    }
}

/// The writes of the primary that a failover may lose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PossibleLoss {
    /// The last revision of the primary that was applied completely.
    pub after_revision: PrimaryRevision,
    /// A time up to which the standby has every write, if one is known.
    pub after_ms: Option<UnixMs>,
    /// The number of newer revisions that were seen on the primary. `None` if the primary was never observed.
    pub known_revisions: Option<u64>,
}

/// The primary's state. While it is unreachable, the last known values remain.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Primary {
    pub reachable: bool,
    /// Set unless it is `reachable`.
    pub unread_because: Option<UnreadCause>,
    pub error: Option<String>,
    /// The etcd cluster ID.
    pub cluster: Option<ClusterId>,
    pub revision: Option<i64>,
    pub compacted_revision: Option<PrimaryRevision>,
}

/// The reason why the primary is not read.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum UnreadCause {
    Unreachable,
    /// A cluster answers, but the standby was synchronized from another one.
    OtherCluster,
}

/// The standby's state and the link's record. While it is unreachable, the last known values remain.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Standby {
    pub reachable: bool,
    pub error: Option<String>,
    /// The etcd cluster ID.
    pub cluster: Option<ClusterId>,
    pub revision: Option<i64>,
    /// `None` if the cluster has never answered.
    #[serde(serialize_with = "role_value")]
    pub role: Option<Role>,
    pub phase: Option<&'static str>,
    pub leader: Option<String>,
    pub epoch: Option<StandbyRevision>,
    pub candidates: Vec<String>,
    pub paused: Option<Paused>,
    pub checkpoint: Option<CheckpointView>,
    pub copied: Option<Copied>,
    /// The synchronizer's last contact with the primary.
    pub primary_contact_ms: Option<UnixMs>,
    /// A switchover, failover or rejoin is unfinished.
    pub open_run: bool,
}

/// Serializes a role as the value of its key.
fn role_value<S: Serializer>(role: &Option<Role>, serializer: S) -> Result<S::Ok, S::Error> {
    match role {
        None | Some(Role::None) => serializer.serialize_none(),
        Some(Role::Standby) => serializer.serialize_str("standby"),
        Some(Role::Primary) => serializer.serialize_str("primary"),
        Some(Role::Demoted { token }) => serializer.serialize_str(&format!("{DEMOTED}{token}")),
        Some(Role::Other(value)) => serializer.serialize_str(value),
    }
}

/// Why replication is paused.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Paused {
    pub why: String,
    pub since_ms: UnixMs,
    pub holder: String,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CheckpointView {
    pub revision: PrimaryRevision,
    pub written_ms: UnixMs,
}

/// The progress of a copy, in keys.
#[derive(Clone, Debug, Serialize)]
pub struct Copied {
    pub done: u64,
    pub total: u64,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Lag {
    pub revisions: Option<u64>,
    pub seconds: Option<f64>,
}

/// The history headroom. `seconds` is `None` while the primary is idle.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Headroom {
    pub revisions: Option<u64>,
    pub seconds: Option<f64>,
}

/// A point of the charts.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Sample {
    pub at_ms: UnixMs,
    pub lag_seconds: Option<f64>,
    pub lag_revisions: Option<u64>,
    pub headroom_seconds: Option<f64>,
}

/// The progress of a running comparison, counted in keys of the primary.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Running {
    pub deep: bool,
    pub started_ms: UnixMs,
    pub done: u64,
    pub total: u64,
}

/// The report or the error of a comparison, which all its callers share.
pub type CheckOutcome = Result<Arc<CheckReport>, Arc<anyhow::Error>>;

/// How a comparison ended.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CheckResult {
    pub id: u64,
    pub started_ms: UnixMs,
    pub took_ms: u64,
    pub deep: bool,
    pub verdict: Consistency,
    pub tone: Tone,
    /// The verdict of `/check`, with the numbers of differences or the error.
    pub title: String,
    pub error: Option<String>,
    pub basis: Option<Basis>,
    pub primary_revision: Option<PrimaryRevision>,
    pub standby_revision: Option<StandbyRevision>,
    pub keys_compared: u64,
    pub missed: u64,
    pub surplus: u64,
    /// Set by a deep comparison, or if any values are known to differ.
    pub mismatched: Option<u64>,
    /// Keys that differ only in status. Set only by a deep comparison.
    pub own_status: Option<u64>,
    /// Differences that were not checked.
    pub unproved: u64,
    /// Differences that were resolved since the previous comparison.
    pub healed: u64,
}

impl CheckResult {
    /// Summarizes a comparison's report or error.
    pub fn new(id: u64, started_ms: UnixMs, took_ms: u64, deep: bool, found: &CheckOutcome) -> Self {
        let report = found.as_ref().ok();
        let error = found.as_ref().err().map(ToString::to_string);
        let (tone, title) = match found {
            Ok(report) => summarize(report),
            Err(error) => (Tone::Unknown, format!("CANNOT TELL: {error}")),
        };
        let count = |count: fn(&CheckReport) -> u64| report.map_or(0, |report| count(report));
        let of_values = |count: fn(&CheckReport) -> u64| report.filter(|_| deep).map(|report| count(report));
        CheckResult {
            id,
            started_ms,
            took_ms,
            deep,
            verdict: match report.map(|report| report.consistent()) {
                None => Consistency::Unknown,
                Some(true) => Consistency::Consistent,
                Some(false) => Consistency::Different,
            },
            tone,
            title,
            error,
            basis: report.map(|report| report.at.basis),
            primary_revision: report.map(|report| report.at.primary_revision),
            standby_revision: report.map(|report| report.at.standby_revision),
            keys_compared: count(|report| report.compared),
            missed: count(|report| report.missed.count),
            surplus: count(|report| report.surplus.count),
            mismatched: report.map(|report| report.mismatched.count).filter(|&count| deep || count > 0),
            own_status: of_values(|report| report.status.count),
            unproved: count(|report| report.unproved),
            healed: 0,
        }
    }

    pub fn ended_ms(&self) -> UnixMs {
        self.started_ms + self.took_ms
    }
}

/// The verdict of a report, followed by its numbers of differences.
pub fn summarize(report: &CheckReport) -> (Tone, String) {
    let tone = match (report.complete(), report.consistent()) {
        (false, _) => Tone::Bad,
        (true, false) => Tone::Notice,
        (true, true) => Tone::Good,
    };
    let lists =
        [(&report.missed, "missed key"), (&report.mismatched, "mismatched value"), (&report.surplus, "surplus key")];
    let found: Vec<String> =
        lists.iter().filter(|(list, _)| list.count > 0).map(|(list, noun)| count(list.count, noun)).collect();
    let separator = if found.is_empty() { "" } else { ": " };
    (tone, format!("{}{separator}{}", report.verdict(), found.join(", ")))
}

/// The colour and the shape of a verdict or notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Tone {
    Good,
    Notice,
    Warn,
    Bad,
    Unknown,
}

named_enum! {
    /// The overall outcome of a comparison. The names appear in metrics and in JSON.
    #[derive(Hash)]
    Consistency::name {
        Consistent = "consistent",
        Different = "different",
        Unknown = "unknown",
    }
}
