//! The reasons for which a whole link pauses.

use serde::{Deserialize, Serialize};

/// The cause of a pause, as the standby stores it. Its name is also the `reason` label of metrics and logs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PauseReason {
    BadCheckpoint,
    Brake,
    CopyOfStandby,
    DeletionGuard,
    EmptyPrimary,
    EncryptionConfig,
    Failed,
    HistoryInDoubt,
    NoSpace,
    OldPrimary,
    OlderReplica,
    OtherHistory,
    OtherPrimary,
    Overwrites,
    PodsRunning,
    Preflight,
    PrimaryIsStandby,
    Promoted,
    PromotionUnrecorded,
    QuotaReserve,
    Rewinding,
    RoleConflict,
    RoleMissing,
    SameCluster,
    ServedUsers,
    StandbyRestored,
    Swapped,
    TooManyLocalKeys,
    TooManyWaiting,
    UndecryptableValue,
    Unproved,
    /// An earlier release stored only a sentence, or a later one has a new reason.
    #[default]
    #[serde(other)]
    Unknown,
}

impl PauseReason {
    pub fn label(self) -> &'static str {
        match self {
            PauseReason::BadCheckpoint => "bad_checkpoint",
            PauseReason::Brake => "brake",
            PauseReason::CopyOfStandby => "copy_of_standby",
            PauseReason::DeletionGuard => "deletion_guard",
            PauseReason::EmptyPrimary => "empty_primary",
            PauseReason::EncryptionConfig => "encryption_config",
            PauseReason::Failed => "failed",
            PauseReason::HistoryInDoubt => "history_in_doubt",
            PauseReason::NoSpace => "no_space",
            PauseReason::OldPrimary => "old_primary",
            PauseReason::OlderReplica => "older_replica",
            PauseReason::OtherHistory => "other_history",
            PauseReason::OtherPrimary => "other_primary",
            PauseReason::Overwrites => "overwrites",
            PauseReason::PodsRunning => "pods_running",
            PauseReason::Preflight => "preflight",
            PauseReason::PrimaryIsStandby => "primary_is_standby",
            PauseReason::Promoted => "promoted",
            PauseReason::PromotionUnrecorded => "promotion_unrecorded",
            PauseReason::QuotaReserve => "quota_reserve",
            PauseReason::Rewinding => "rewinding",
            PauseReason::RoleConflict => "role_conflict",
            PauseReason::RoleMissing => "role_missing",
            PauseReason::SameCluster => "same_cluster",
            PauseReason::ServedUsers => "served_users",
            PauseReason::StandbyRestored => "standby_restored",
            PauseReason::Swapped => "swapped",
            PauseReason::TooManyLocalKeys => "too_many_local_keys",
            PauseReason::TooManyWaiting => "too_many_waiting",
            PauseReason::UndecryptableValue => "undecryptable_value",
            PauseReason::Unproved => "unproved",
            PauseReason::Unknown => "unknown",
        }
    }
}
