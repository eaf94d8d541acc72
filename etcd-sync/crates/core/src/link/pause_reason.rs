//! The reasons for which a whole link pauses.

use serde::Deserialize;

use crate::named_enum;

named_enum! {
    /// The cause of a pause, as the standby stores it. Its name is also the `reason` label of metrics and logs.
    #[derive(Default, Deserialize)]
    PauseReason::label {
        BadCheckpoint = "bad_checkpoint",
        Brake = "brake",
        CopyOfStandby = "copy_of_standby",
        DeletionLimits = "deletion_guard",
        EmptyPrimary = "empty_primary",
        EncryptionConfig = "encryption_config",
        Failed = "failed",
        HistoryInDoubt = "history_in_doubt",
        NoSpace = "no_space",
        OldPrimary = "old_primary",
        OtherHistory = "other_history",
        OtherPrimary = "other_primary",
        Overwrites = "overwrites",
        PodsRunning = "pods_running",
        Preflight = "preflight",
        PrimaryIsStandby = "primary_is_standby",
        Promoted = "promoted",
        PromotionUnrecorded = "promotion_unrecorded",
        QuotaReserve = "quota_reserve",
        Rewinding = "rewinding",
        RoleConflict = "role_conflict",
        RoleMissing = "role_missing",
        SameCluster = "same_cluster",
        ServedUsers = "served_users",
        StandbyRestored = "standby_restored",
        Swapped = "swapped",
        TooManyLocalKeys = "too_many_local_keys",
        TooManyWaiting = "too_many_waiting",
        Undecided = "undecided",
        UndecryptableValue = "undecryptable_value",
        Unproved = "unproved",
        /// An earlier release stored only a sentence, or a later one has a new reason.
        #[default]
        #[serde(other)]
        Unknown = "unknown",
    }
}
