//! The evidence that a promotion would make two primaries, or lose keys.

use common_text::{UnixMs, count};

/// The phrase that confirms a promotion although the primary accepts writes.
pub const LOSE_ITS_WRITES: &str = "lose its writes";

/// The phrase that confirms a promotion although the primary responds.
pub const SERVES_NOTHING: &str = "it serves nothing";

/// A result is stale if it precedes the last contact with the primary by more than this.
const AGE_MAX_MS: u64 = 15 * 60 * 1_000;

/// Evidence that the primary is up, or may be, from the weakest to the strongest. A probe that gets no response has none.
/// A connection that is accepted and closed is no response, because load balancers do that for dead backends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Alive {
    #[error("the primary responds ({0}), but no etcd member has a quorum and no API server is ready")]
    Responding(String),
    #[error("the primary may still be up ({0})")]
    Unknown(String),
    #[error("the primary is up: the monitor still reaches it, although this command cannot")]
    Observed,
    #[error("the primary is up: the synchronizer still receives from it, although this command cannot reach it")]
    Receiving,
    #[error("the primary is up: its API server {0} is ready, although its etcd is not reachable from here")]
    Api(String),
    #[error(
        "the primary is up at its recorded address {0}, but not at the configured address (--primary-endpoints, or \
         active_cluster_vip in the chart)"
    )]
    RecordedEtcd(String),
    #[error("the primary is up: its etcd accepts reads and writes")]
    Etcd,
}

impl Alive {
    /// Whether the primary probably accepts writes.
    pub fn serves(&self) -> bool {
        !matches!(self, Alive::Responding(_) | Alive::Unknown(_))
    }
}

/// The reason why missing keys cannot be ruled out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UncheckedReason {
    #[error(
        "it is not known whether keys are missed on this standby (pass --monitor URL to use the last check of the \
         monitor)"
    )]
    NoComparison,
    #[error("the comparison did not examine {}", count(*.0, "difference"))]
    Unexamined(u64),
    #[error("the monitor's last check is too old (more than 15 minutes before the last contact with the primary)")]
    TooOld,
    #[error(
        "it is not known whether other clients deleted keys on this standby, because a part of its history was \
         compacted or could not be read"
    )]
    HistoryIncomplete,
}

/// Whether a comparison ended too long before the last contact with the primary. The duration of the outage does not
/// count.
pub fn is_old(ended_ms: UnixMs, contact_ms: Option<UnixMs>) -> bool {
    contact_ms.is_some_and(|contact| contact.ms_since(ended_ms) > AGE_MAX_MS)
}
