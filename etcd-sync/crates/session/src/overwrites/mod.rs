//! The standby's own values that a first sync replaces. They count like deletions: each is saved, and above the limits the
//! first sync needs an approval. Only the installer's objects on a newly installed standby are exempt, and only if
//! they exceed the limits. The driver then saves them before the copy.
//!
//! They are counted before the cluster becomes a standby ([`crate::OverwriteCounter`]), and again as the copy meets them.

mod installation;

use std::collections::HashSet;
use std::ops::AddAssign;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::leased::LeasedPrefixes;
use etcd_sync_core::link::own_revisions::OwnRevisions;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;

pub use self::installation::NotNew;
pub(crate) use self::installation::{InstallationEvidence, installed_at};
use crate::batch::BatchLimits;
use crate::deletion_limits::DeletionLimits;
pub use crate::deletion_limits::{SAVED_BYTES_MAX, SAVED_KEYS_MAX};
use crate::refusal::SessionRefusal;

/// The values that a first sync would replace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overwrites {
    /// Number of the standby's keys in scope.
    pub keys: u64,
    /// Values to save. Those that an approval covers are not included.
    pub replaced: ValueCount,
    /// Values in the approved groups that were written after the approval, and must be saved too.
    pub edited_after_approval: ValueCount,
    /// The installer's objects that do not count towards the limits.
    pub installer_objects: ValueCount,
    /// End of the installation in Unix seconds, if the standby is newly installed.
    pub installed_until: Option<i64>,
    /// The reason why a Kubernetes standby does not count as newly installed.
    pub not_new: Option<NotNew>,
    /// Nothing is copied yet, so it is still undecided whether the installer's objects count.
    pub is_first_count: bool,
    /// All values to replace are from the standby's installation, so the saved ones need no review.
    pub is_only_installation: bool,
    /// Keys whose values are already saved on the standby.
    pub saved_keys: HashSet<Bytes>,
    /// The prefixes of the standby's plain keys with a lease. Empty if the operator has approved them.
    pub leased: LeasedPrefixes,
}

/// The number and size of values to save.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ValueCount {
    pub keys: u64,
    pub bytes: u64,
    /// Whether a value does not fit in one transaction with its replacement.
    pub has_oversized: bool,
}

impl Overwrites {
    /// Counts the installer's objects too if that needs no approval, because the evidence for a new standby can be wrong.
    pub fn prefer_saving(&mut self, limits: DeletionLimits, saved: (u64, u64)) {
        let mut all = Overwrites { installer_objects: ValueCount::default(), installed_until: None, ..self.clone() };
        all.replaced += self.installer_objects;
        if self.is_first_count && all.check(limits, saved).is_ok() {
            *self = all;
        }
    }

    /// Refuses if an application uses the standby, or if the counted values exceed the limits. `saved` is the number and size of the values saved so far.
    pub fn check(&self, limits: DeletionLimits, saved: (u64, u64)) -> Result<(), SessionRefusal> {
        let prefixes = self.leased.names();
        if !prefixes.is_empty() {
            return Err(SessionRefusal::LeasedKeys { prefixes });
        }
        let is_nearly_all = limits.is_nearly_all(saved.0 + self.replaced.keys, self.keys);
        if self.replaced.keys > 0 && (is_nearly_all || !self.allows(limits, saved, self.replaced)) {
            return Err(SessionRefusal::Overwrites { replaced: self.replaced.keys, keys: self.keys });
        }
        let mut to_save = self.replaced;
        to_save += self.edited_after_approval;
        if self.edited_after_approval.keys > 0 && !to_save.can_be_saved(saved) {
            return Err(SessionRefusal::EditedAfterApproval);
        }
        Ok(())
    }

    /// Whether `more` values may be replaced and saved. The saved ones count too, so that a restart does not renew the limit.
    pub(crate) fn allows(&self, limits: DeletionLimits, saved: (u64, u64), more: ValueCount) -> bool {
        limits.allows(saved.0 + more.keys, self.keys) && more.can_be_saved(saved)
    }

    /// Whether a value is the standby's own data: not a copy, an edit of a copy, or a controller's reaction to one. `base` is the
    /// standby's revision before the link first wrote to it.
    pub(crate) fn is_original(
        &self,
        scope: &Scope,
        base: StandbyRevision,
        own: &OwnRevisions,
        standby: &KeyValue,
    ) -> bool {
        if StandbyRevision(standby.mod_revision) <= base {
            return true;
        }
        if own.contains(StandbyRevision(standby.mod_revision)) || self.saved_keys.contains(&standby.key) {
            return false;
        }
        let is_plain = scope.split(&standby.key).is_none();
        StandbyRevision(standby.create_revision) <= base
            || (is_plain && !own.contains(StandbyRevision(standby.create_revision)))
    }
}

impl ValueCount {
    /// Counts one value of the standby that the primary's value replaces.
    pub(crate) fn of(standby: &KeyValue, primary: &KeyValue) -> Self {
        let transaction_bytes = 2 * standby.key.len() + standby.value.len() + primary.value.len();
        let has_oversized = transaction_bytes > BatchLimits::DEFAULT.bytes;
        ValueCount { keys: 1, bytes: standby.value.len() as u64, has_oversized }
    }

    /// Whether these values fit beside the `saved` ones.
    pub(crate) fn can_be_saved(self, saved: (u64, u64)) -> bool {
        saved.0 + self.keys <= SAVED_KEYS_MAX && saved.1 + self.bytes <= SAVED_BYTES_MAX && !self.has_oversized
    }
}

impl AddAssign for ValueCount {
    fn add_assign(&mut self, other: Self) {
        self.keys += other.keys;
        self.bytes += other.bytes;
        self.has_oversized |= other.has_oversized;
    }
}
