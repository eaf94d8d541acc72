//! The causes of a loss, and the reasons why a loss may be unknown.

use serde::{Deserialize, Serialize};

use crate::findings::filtered::Cause as FilterCause;

/// The cause of an entry. The order of the variants is the order of the report.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "cause", rename_all = "kebab-case")]
pub enum Cause {
    /// A rewind has removed these newer values, and saved them.
    Rewound,
    /// A rewind has kept these newer objects, because their deletion would destroy real resources.
    NotRewound,
    /// The undo log does not have the primary's earlier values of these keys for certain.
    EarlierValueUnknown,
    /// A comparison found keys that only the primary has.
    Missing,
    /// A comparison found values that differ.
    Mismatched,
    /// The standby's etcd rejects the primary's values because of their size.
    TooLarge,
    /// Other clients deleted copies on the standby, or marked them for deletion.
    DeletedByOthers,
    /// Other clients edited or replaced copies on the standby, and the edits are still in place.
    EditedByOthers,
    /// Changes of these resources were skipped.
    PausedKinds,
    /// Applications in the namespace `default` are not copied, and the operator has not decided that.
    DefaultObjects,
    /// API servers store these resources in another etcd, and the operator has not excluded them.
    StoredElsewhere,
    /// The primary deleted or rolled back keys, and the change waits for an approval.
    Unapproved,
    /// Other clients' edits on the standby were reverted while the primary was silent. Their values are saved.
    Reverted,
    /// Values were saved before they were deleted or overwritten on the standby. Users may have replaced them on purpose.
    Saved,
    /// Only the standby has these keys, and the primary may have deleted them.
    UnknownOrigin,
    /// A comparison found keys that only the standby has, and that are not known to be local.
    Leftover,
    /// The primary's keys are not synchronized.
    Filtered {
        reason: FilterCause,
        /// The operator chose or reviewed this exception.
        reviewed: bool,
    },
    /// The etcd user has no permission to count keys outside the prefixes.
    OutsideNotCounted,
    /// Another link from the same primary. A switchover waits for it if it streams, but does not compare its keys.
    SiblingLink {
        link: String,
        /// The link was streaming at the preflight.
        streaming: bool,
        /// The link streams, or the operator reviewed that it does not.
        reviewed: bool,
    },
    /// An exception that an earlier release stored as text.
    Described {
        text: String,
        /// The operator chose or reviewed this exception.
        reviewed: bool,
    },
    /// The primary still serves, so it may accept more writes.
    LivePrimary,
    /// Replication was paused, so the primary may be further ahead than recorded.
    Paused,
    /// No comparison is available.
    NotCompared,
    /// The last comparison ended long before the last contact with the primary.
    OldComparison,
    /// The comparison did not examine all differences.
    Unexamined,
    /// A part of the standby's history could not be checked for changes by other clients.
    HistoryGap,
    /// These keys were restored by repair or changed during a copy, and are not compared with the primary yet.
    Unverified,
    /// The ledger of edited keys is full.
    TooManyEdits,
    /// The standby's record or ledgers could not be read.
    RecordUnreadable,
    /// The keys that are not synchronized could not be counted.
    FilteredNotCounted,
    /// The promotion ends these links too, and their losses are not in this account.
    OtherLinks,
    /// The old primary accepted writes after a switchover's comparison, or could not be checked for them.
    LateWrites,
    /// A newer release recorded a cause that this one does not know.
    NewerRelease,
}

/// The effect of a cause on the loss account.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Effect {
    /// Data is known to be lost or different.
    Loss,
    /// Data may be lost, but that could not be checked.
    Unknown,
    /// The data is out of scope on purpose.
    Excluded,
}

impl Cause {
    pub fn effect(&self) -> Effect {
        match self {
            Cause::Rewound
            | Cause::Missing
            | Cause::Mismatched
            | Cause::TooLarge
            | Cause::DeletedByOthers
            | Cause::EditedByOthers
            | Cause::PausedKinds
            | Cause::DefaultObjects
            | Cause::StoredElsewhere
            | Cause::Unapproved
            | Cause::Reverted
            | Cause::UnknownOrigin
            | Cause::Leftover
            | Cause::Filtered { reviewed: false, .. }
            | Cause::Described { reviewed: false, .. } => Effect::Loss,
            Cause::Filtered { reviewed: true, .. }
            | Cause::Described { reviewed: true, .. }
            | Cause::SiblingLink { reviewed: true, .. }
            | Cause::NotRewound
            | Cause::OutsideNotCounted => Effect::Excluded,
            Cause::SiblingLink { reviewed: false, .. }
            | Cause::EarlierValueUnknown
            | Cause::Saved
            | Cause::LivePrimary
            | Cause::Paused
            | Cause::NotCompared
            | Cause::OldComparison
            | Cause::Unexamined
            | Cause::HistoryGap
            | Cause::Unverified
            | Cause::TooManyEdits
            | Cause::RecordUnreadable
            | Cause::FilteredNotCounted
            | Cause::OtherLinks
            | Cause::LateWrites
            | Cause::NewerRelease => Effect::Unknown,
        }
    }
}
