//! Copies that a command restored from the standby's history. The command does not read the primary, so it can restore
//! an object whose deletion is already applied. No later change would remove that copy.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::revision::StandbyRevision;

use crate::damage::DAMAGED_MAX;

/// Restored copies that are not known to be live objects of the primary.
#[derive(Debug, Default)]
pub(crate) struct Restored {
    copies: BTreeMap<Bytes, Revisions>,
    /// Keys of the copies that must be deleted.
    stale: BTreeSet<Bytes>,
}

/// The standby's revisions of a restored copy.
#[derive(Debug)]
struct Revisions {
    created: StandbyRevision,
    restored: StandbyRevision,
}

impl Restored {
    /// Adds a copy. Above the limit it is not tracked, and the next resync deletes it if it is stale.
    pub(crate) fn insert(&mut self, kv: &KeyValue) {
        if self.copies.len() < DAMAGED_MAX {
            let revisions =
                Revisions { created: StandbyRevision(kv.create_revision), restored: StandbyRevision(kv.mod_revision) };
            self.copies.insert(Bytes::copy_from_slice(&kv.key), revisions);
        }
    }

    /// Schedules the deletion of a restored copy, if the key has one.
    pub(crate) fn mark_stale(&mut self, key: &Bytes) {
        self.stale.extend(self.copies.get_key_value(key).map(|(key, _)| key.clone()));
    }

    /// Stops tracking a key that was written or found correct at `revision` of the standby, unless it was restored later.
    pub(crate) fn untrack(&mut self, key: &Bytes, revision: StandbyRevision) {
        if self.copies.get(key).is_some_and(|copy| copy.restored <= revision) {
            self.copies.remove(key);
            self.stale.remove(key);
        }
    }

    /// Takes the next copy to delete, with its creation revision.
    pub(crate) fn pop_stale(&mut self) -> Option<(Bytes, StandbyRevision)> {
        let key = self.stale.pop_first()?;
        self.copies.remove_entry(&key).map(|(key, copy)| (key, copy.created))
    }
}
