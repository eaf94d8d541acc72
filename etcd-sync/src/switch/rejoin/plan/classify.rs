//! Classifies the differences between the old and the new primary.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use serde::Serialize;

/// The point of divergence of the two clusters' histories.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Divergence {
    /// The last revision of the old primary that the new one applied, or 0 if unknown.
    pub revision: StandbyRevision,
    /// The number of applied changes of `revision`, or 0 if all were applied.
    pub offset: u64,
    /// The new primary's revision at its promotion.
    #[serde(rename = "promotedRevision")]
    pub promoted: PrimaryRevision,
}

impl Divergence {
    pub fn is_known(&self) -> bool {
        self.revision > StandbyRevision::ZERO
    }

    /// Whether the old primary last wrote the key after the point of divergence. All keys of a partly applied revision
    /// count as later, because a key does not show whether its change was applied. Values are compared anyway.
    pub fn is_later(&self, kv: &KeyValue) -> bool {
        StandbyRevision(kv.mod_revision) > self.revision
            || (self.offset > 0 && StandbyRevision(kv.mod_revision) == self.revision)
    }

    /// Gives the new primary's `live` value the revisions of the entry in which it `waited` at the promotion. The
    /// activation wrote it later, but that is no change.
    pub fn before_activation(&self, live: KeyValue, waited: Option<&KeyValue>) -> KeyValue {
        let Some(waited) = waited.filter(|_| PrimaryRevision(live.create_revision) > self.promoted) else {
            return live;
        };
        let mod_revision = if waited.value == live.value { waited.mod_revision } else { live.mod_revision };
        KeyValue { create_revision: waited.create_revision, mod_revision, ..live }
    }
}

/// One key of a comparison.
#[derive(Default)]
pub struct ClassifiedKey {
    pub class: KeyClass,
    pub key: Bytes,
    /// The key's mod revision on the old primary, or on the new primary if the old one lacks it.
    pub revision: Revision,
    /// The old primary's value.
    pub old: Option<KeyValue>,
    /// The revision that wrote the new primary's value, if it has one.
    pub new_revision: Option<PrimaryRevision>,
    pub origin: Origin,
    /// The most that the database grows by the copy of this key.
    pub copy_growth: u64,
    /// The new primary's value will wait, so the old primary's object disappears.
    pub is_hidden: bool,
}

/// The values of one key on both clusters. The key is in scope by its name, and has no lease.
#[derive(Clone, Copy, Debug)]
pub struct KeyPair<'a> {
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Origin {
    /// The new primary had it when it was promoted, and deleted it since.
    DeletedThere,
    /// The key was never replicated to the new primary.
    Missed,
    /// The object was waiting on the old primary, and was never activated.
    Waited,
    /// Deleted or missed: the revision of the promotion is compacted.
    #[default]
    Unknown,
}

/// The classification of one key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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
    #[default]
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
}

impl ClassifiedKey {
    /// A key of which only the old primary's version is known.
    pub fn of_old(class: KeyClass, kv: KeyValue) -> ClassifiedKey {
        let key = kv.key.clone();
        ClassifiedKey { class, key, revision: kv.mod_revision, old: Some(kv), ..ClassifiedKey::default() }
    }

    /// The old primary's value, if it must be saved.
    pub fn value_to_save(&self) -> Option<&KeyValue> {
        self.old.as_ref().filter(|_| self.class.is_lost())
    }

    /// The reason why a rejoin or a discard saves that value.
    pub fn reason_to_save(&self, divergence: &Divergence, is_discard: bool) -> Reason {
        match self.class {
            KeyClass::Unreplicated { .. } | KeyClass::NeverActivated if is_discard => Reason::Discarded,
            KeyClass::Unreplicated { .. } if !divergence.is_known() => Reason::Unproved,
            KeyClass::Unreplicated { replaced: false, both: true, .. } => Reason::DeletedSince,
            KeyClass::OnlyOld if self.origin == Origin::Missed => Reason::NotReplicated,
            KeyClass::Unreplicated { .. } => Reason::NotReplicated,
            KeyClass::NeverActivated => Reason::NeverActivated,
            KeyClass::Dependent => Reason::Dependent,
            _ => Reason::Older,
        }
    }
}

pub fn classify_key(pair: KeyPair, divergence: &Divergence) -> KeyClass {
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
