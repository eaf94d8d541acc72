//! The observation that paused a link. Approvals match this data, so its text can change freely.

use std::fmt;

use common_text::count;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use crate::etcd::cluster_id::ClusterId;
use crate::link::history::{Contradiction, KeyConflict};
use crate::revision::PrimaryRevision;

/// The reason for an approval request. The names of variants and fields are stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum Evidence {
    /// The primary's cluster ID differs from the checkpoint's.
    OtherCluster {
        recorded: ClusterId,
        found: ClusterId,
    },
    /// The primary's Raft status contradicts the history record.
    PrimaryRaft {
        contradiction: Contradiction,
    },
    /// The standby's Raft status contradicts the history record. `from` is the time of the checkpoint, in RFC 3339.
    StandbyRaft {
        contradiction: Contradiction,
        from: String,
    },
    /// A key of the primary contradicts the history record.
    RecordedKey {
        conflict: KeyConflict,
    },
    /// The primary lacks the last applied change.
    WitnessMissing {
        key: String,
        revision: PrimaryRevision,
    },
    /// A value from before the checkpoint differs from its unedited copy.
    ValueDiffers {
        key: String,
        revision: PrimaryRevision,
    },
    /// The watch delivered an unknown change from before the checkpoint.
    UnappliedChange {
        key: String,
        revision: PrimaryRevision,
    },
    EmptyPrimary,
    SmallerPrimary,
    OverwriteLimit,
    /// Before the first sync, the standby has keys with a lease below these prefixes.
    LeasedKeys {
        prefixes: Vec<String>,
    },
    DeletionLimit,
    /// A copy would replace the standby's own objects, whose dependents have finalizers. `owners` has the first of them.
    Orphans {
        owners: Vec<String>,
    },
    /// The primary's history is unverified, and a resync would remove more values than the standby can save.
    SaveLimit,
    /// `applied` is the number of deletions that had already reached the standby, if any.
    Brake {
        trigger: BrakeTrigger,
        applied: Option<u64>,
    },
    /// Evidence from another release that exists only as text. It matches only an identical text.
    Unrecognized {
        text: String,
    },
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

/// The text must include every field: a leader stores a new request only when its pause message changes, so it would
/// not notice a change of an omitted field.
impl fmt::Display for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherCluster { recorded, found } => {
                write!(f, "the primary's cluster ID is {found}, but {recorded} was recorded")
            }
            Self::PrimaryRaft { contradiction } => contradiction.fmt(f),
            Self::StandbyRaft { contradiction, from } => {
                write!(f, "{contradiction}; the restored checkpoint is from {from}")
            }
            Self::RecordedKey { conflict } => conflict.fmt(f),
            Self::WitnessMissing { key, revision } => {
                write!(f, "it lacks the last synchronized change, of {key} at revision {revision}")
            }
            Self::ValueDiffers { key, revision } => {
                write!(f, "the value of {key} at revision {revision} differs from the synchronized one")
            }
            Self::UnappliedChange { key, revision } => {
                write!(f, "it changed {key} at revision {revision}, but the synchronized history has no such change")
            }
            Self::EmptyPrimary => f.write_str("no key was found under the synchronized prefixes"),
            Self::SmallerPrimary => f.write_str("the primary has far fewer keys in scope than the standby"),
            Self::OverwriteLimit => f.write_str("the first sync would replace more values than the limit allows"),
            Self::LeasedKeys { prefixes } => {
                write!(f, "the standby has keys with a live lease below {}", prefixes.join(", "))
            }
            Self::DeletionLimit => f.write_str("the keys to delete or overwrite exceed the deletion limit"),
            Self::Orphans { owners } => {
                write!(
                    f,
                    "the standby's own {} would be replaced, and lose dependents with finalizers",
                    owners.join(", ")
                )
            }
            Self::SaveLimit => f.write_str("the primary's history cannot be verified up to this standby's checkpoint"),
            Self::Brake { trigger, applied: None } => trigger.fmt(f),
            Self::Brake { trigger, applied: Some(keys) } => {
                write!(f, "{trigger}; the standby has already lost {keys} of them")
            }
            Self::Unrecognized { text } => f.write_str(text),
        }
    }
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
