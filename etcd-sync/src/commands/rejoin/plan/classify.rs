//! Classifies the differences between the old and the new primary.

use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::revision::PrimaryRevision;
use serde::Serialize;

use super::Divergence;

/// The values of one key on both clusters. The key is in scope by its name, and has no lease.
#[derive(Clone, Copy, Debug)]
pub struct Pair<'a> {
    /// The value on the old primary.
    pub old: Option<&'a KeyValue>,
    /// The value on the new primary.
    pub new: Option<&'a KeyValue>,
    /// The old primary's value is filtered by its content.
    pub old_filtered: bool,
    /// The new primary's value is filtered by its content.
    pub new_filtered: bool,
    /// The key was a local key of the new primary while that cluster was the standby.
    pub new_is_local: bool,
}

/// A write on the old primary after the point of divergence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Change {
    /// The key was created or recreated.
    Created,
    Changed,
}

/// Why only the old primary has a key that it did not write after the point of divergence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Origin {
    /// The new primary had it when it was promoted, and deleted it since.
    DeletedThere,
    /// The key was never replicated to the new primary.
    Missed,
    /// The object was waiting on the old primary, and was never activated.
    Waited,
    /// Deleted or missed: the revision of the promotion is compacted.
    Unknown,
}

/// The classification of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyClass {
    /// The values are equal.
    Same {
        /// The old primary wrote the value after the point of divergence.
        later: bool,
    },
    /// Written on the old primary after the point of divergence, and different or absent on the new primary.
    Unreplicated {
        change: Change,
        /// The value will be replaced with the new primary's. Otherwise, the key will be deleted.
        replaced: bool,
        /// The new primary has written or deleted the key since its promotion, too.
        both: bool,
    },
    /// Only the old primary has the key, from before the point of divergence. The new primary's history gives the
    /// [`Origin`].
    OnlyOld,
    /// A waiting object of the old primary that the new primary lacks.
    NeverActivated,
    /// An object without a copy, whose owners the command deletes or makes wait. Its key may be out of scope.
    Dependent,
    /// The values differ, and the old primary's is from before the point of divergence.
    Replaced,
    /// Deleted on the old primary after the point of divergence. The key will be copied again.
    DeletedHere,
    /// Only the new primary has the key. It will be copied.
    New,
    /// Filtered by content on the old primary, and therefore kept.
    KeptLocal,
    /// Filtered by content on the new primary.
    Ignored,
}

impl KeyClass {
    /// Whether the rejoin deletes or replaces the old primary's value, which must therefore be saved.
    pub fn is_lost(self) -> bool {
        matches!(
            self,
            KeyClass::Unreplicated { .. }
                | KeyClass::OnlyOld
                | KeyClass::NeverActivated
                | KeyClass::Dependent
                | KeyClass::Replaced
        )
    }

    /// Whether the copy writes the new primary's value.
    pub fn is_copied(self) -> bool {
        matches!(
            self,
            KeyClass::Unreplicated { replaced: true, .. } | KeyClass::Replaced | KeyClass::DeletedHere | KeyClass::New
        )
    }

    /// The reason for saving a value that [is lost](KeyClass::is_lost).
    pub fn reason_to_save(self, origin: Origin, divergence: &Divergence) -> Reason {
        match self {
            KeyClass::Unreplicated { .. } if !divergence.is_known() => Reason::Unproved,
            KeyClass::Unreplicated { replaced: false, both: true, .. } => Reason::DeletedSince,
            KeyClass::OnlyOld if origin == Origin::Missed => Reason::NotReplicated,
            KeyClass::Unreplicated { .. } => Reason::NotReplicated,
            KeyClass::NeverActivated => Reason::NeverActivated,
            KeyClass::Dependent => Reason::Dependent,
            _ => Reason::Unproved,
        }
    }
}

pub fn classify_key(pair: Pair, divergence: &Divergence) -> KeyClass {
    let new = pair.new.filter(|_| !pair.new_filtered);
    match (pair.old, new) {
        (Some(old), Some(new)) if old.value == new.value => KeyClass::Same { later: divergence.is_later(old) },
        (Some(old), Some(new)) if divergence.is_later(old) => {
            let changed_on_both = PrimaryRevision(new.mod_revision) > divergence.promoted;
            KeyClass::Unreplicated { change: change(old, divergence), replaced: true, both: changed_on_both }
        }
        (Some(_), Some(_)) => KeyClass::Replaced,
        (Some(_), None) if pair.old_filtered => KeyClass::KeptLocal,
        (Some(old), None) if divergence.is_later(old) => {
            // If the key was created before the point of divergence, it existed on both clusters. The new primary must
            // then have deleted it, so both clusters have changed it.
            let change = change(old, divergence);
            KeyClass::Unreplicated { change, replaced: false, both: change == Change::Changed }
        }
        (Some(_), None) => KeyClass::OnlyOld,
        (None, Some(new))
            if divergence.is_known()
                && PrimaryRevision(new.create_revision) <= divergence.promoted
                && !pair.new_is_local =>
        {
            KeyClass::DeletedHere
        }
        (None, Some(_)) => KeyClass::New,
        (None, None) => KeyClass::Ignored,
    }
}

fn change(old: &KeyValue, divergence: &Divergence) -> Change {
    let at_creation = KeyValue { mod_revision: old.create_revision, ..old.clone() };
    if divergence.is_later(&at_creation) { Change::Created } else { Change::Changed }
}
