//! The observation that paused a link. Approvals match this data, so its text can change freely.

use std::fmt;

use common_text::count;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use crate::etcd::cluster_id::ClusterId;
use crate::link::history::{Contradiction, KeyConflict};
use crate::revision::PrimaryRevision;

/// The reason for an approval request. The names of variants and fields are stored.
///
/// The text must include every field: a leader stores a new request only when its pause message changes, so it would
/// not notice a change of an omitted field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Evidence {
    /// The primary's cluster ID differs from the checkpoint's.
    #[error("the primary's cluster ID is {found}, but {recorded} was recorded")]
    OtherCluster { recorded: ClusterId, found: ClusterId },
    /// The primary's Raft status contradicts the history record.
    #[error("{contradiction}")]
    PrimaryRaft { contradiction: Contradiction },
    /// The standby's Raft status contradicts the history record. `from` is the time of the checkpoint, in RFC 3339.
    #[error("{contradiction}; the restored checkpoint is from {from}")]
    StandbyRaft { contradiction: Contradiction, from: String },
    /// A key of the primary contradicts the history record.
    #[error("{conflict}")]
    RecordedKey { conflict: KeyConflict },
    /// The primary lacks the last applied change.
    #[error("it lacks the last synchronized change, of {key} at revision {revision}")]
    WitnessMissing { key: String, revision: PrimaryRevision },
    /// A value from before the checkpoint differs from its unedited copy.
    #[error("the value of {key} at revision {revision} differs from the synchronized one")]
    ValueDiffers { key: String, revision: PrimaryRevision },
    /// The watch delivered an unknown change from before the checkpoint.
    #[error("it changed {key} at revision {revision}, but the synchronized history has no such change")]
    UnappliedChange { key: String, revision: PrimaryRevision },
    #[error("no key was found under the synchronized prefixes")]
    EmptyPrimary,
    #[error("the primary has far fewer keys in scope than the standby")]
    SmallerPrimary,
    #[error("the first sync would replace more values than the limit allows")]
    OverwriteLimit,
    /// The approval of this evidence also covers later values that the standby has no room to save.
    #[error("since the last approval, clients have written more values than the standby can save")]
    EditedAfterApproval,
    /// Before the first sync, the standby has keys with a lease below these prefixes.
    #[error("the standby has keys with a live lease below {}", prefixes.join(", "))]
    LeasedKeys { prefixes: Vec<String> },
    #[error("the keys to delete or overwrite exceed the deletion limit")]
    DeletionLimit,
    /// A copy would replace the standby's own objects, whose dependents have finalizers. `owners` has the first of them.
    #[error("the standby's own {} would be replaced, and lose dependents with finalizers", owners.join(", "))]
    Orphans { owners: Vec<String> },
    /// The primary's history is unverified, and a resync would remove more values than the standby can save.
    #[error("the primary's history cannot be verified up to this standby's checkpoint")]
    SaveLimit,
    /// `applied` is the number of deletions that had already reached the standby, if any.
    #[error("{trigger}{}", applied.map_or_else(String::new, already_lost))]
    Brake { trigger: BrakeTrigger, applied: Option<u64> },
    /// Evidence from another release that exists only as text. It matches only an identical text.
    #[error("{text}")]
    Unrecognized { text: String },
}

impl Evidence {
    /// Whether both show the same incident. A restored standby's Raft position advances with every write, including that
    /// of the approval, so only the time of its checkpoint identifies the restore.
    pub fn is_same_incident(&self, other: &Evidence) -> bool {
        match (self, other) {
            (Evidence::StandbyRaft { from: one, .. }, Evidence::StandbyRaft { from: other, .. }) => one == other,
            // Members of an application come and go, so its prefixes can change.
            (Evidence::LeasedKeys { .. }, Evidence::LeasedKeys { .. }) => true,
            _ => self == other,
        }
    }
}

/// The limit of the brake that was exceeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum BrakeTrigger {
    KeyCount { keys: u64, limit: u64 },
    WholeResource { resource: String, keys: u64 },
    WholePrefix { prefix: String, keys: u64 },
    Crd { name: String, objects: u64 },
}

fn already_lost(keys: u64) -> String {
    format!("; the standby has already lost {keys} of them")
}

impl fmt::Display for BrakeTrigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const DELETED: &str = "deleted or marked for deletion on the primary";
        match self {
            Self::KeyCount { keys, limit } => {
                write!(f, "{keys} keys of this standby were {DELETED} within 60 s, and the limit is {limit}")
            }
            Self::WholeResource { resource, keys } => write!(f, "all {keys} {resource} were {DELETED} within 60 s"),
            Self::WholePrefix { prefix, keys } if prefix.is_empty() => {
                write!(f, "all {} were deleted on the primary within 60 s", count(*keys, "key"))
            }
            Self::WholePrefix { prefix, keys } => {
                write!(f, "all {} below {prefix} were deleted on the primary within 60 s", count(*keys, "key"))
            }
            Self::Crd { name, objects } => write!(
                f,
                "the CRD {name} was {DELETED}, and this standby has {} of that kind",
                count(*objects, "object")
            ),
        }
    }
}

/// The two JSON fields of evidence: text for display, and the data.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Fields {
    evidence: String,
    #[serde(default)]
    evidence_data: Value,
}

pub(super) fn serialize<S: Serializer>(evidence: &Evidence, serializer: S) -> Result<S::Ok, S::Error> {
    Fields { evidence: evidence.to_string(), evidence_data: json!(evidence) }.serialize(serializer)
}

/// Falls back to [`Evidence::Unrecognized`] with the stored text if the data is absent or unknown. The catalog can then
/// display a request from any release.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Evidence, D::Error> {
    let Fields { evidence: text, evidence_data } = Fields::deserialize(deserializer)?;
    Ok(serde_json::from_value(evidence_data).unwrap_or(Evidence::Unrecognized { text }))
}
