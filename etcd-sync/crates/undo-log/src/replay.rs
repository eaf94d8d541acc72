//! Reconstructs the primary's values at an earlier revision.
//!
//! A key's value at a revision is the one that the primary's next change replaced. The standby's controllers often change
//! or delete a copy first, as when a namespace is deleted. The primary's value is then the one that they replaced.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::revision::PrimaryRevision;
use foldhash::{HashMap, HashSet};

use crate::entry::{Entry, EntryKind, Version};
use crate::log::{REPLAY_BYTES_MAX, UndoLog};
use crate::target::Unreachable;

/// The value of a key at the revision of a replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EarlierValue {
    /// `None` if the primary did not have the key.
    pub version: Option<Version>,
    /// Only other clients of the standby have changed the key since. Without a version, they have created it.
    pub is_displaced: bool,
    /// The standby's copy was damaged before the log began, or the key was first recorded after a gap. So the primary
    /// may have had another value.
    pub is_uncertain: bool,
}

#[derive(Default)]
pub(crate) struct Replay {
    revision: PrimaryRevision,
    /// Ignores creations and edits, so each key gets the value that it had before its deletion.
    only_deletions: bool,
    values: BTreeMap<Bytes, EarlierValue>,
    /// For keys that other clients changed after the leader's last write: the value before the first change.
    displaced: HashMap<Bytes, Option<Version>>,
    /// The keys that the primary deleted up to `revision`, and has not written since.
    absent: HashSet<Bytes>,
    bytes: usize,
    /// Changes are missing before the next entry.
    is_after_gap: bool,
    /// The keys that the primary has marked for deletion after `revision`, and has not deleted yet.
    terminating: HashSet<Bytes>,
}

impl UndoLog {
    /// Returns the earlier value of each key that may have changed after `revision`. The standby still has the values of
    /// all other keys.
    pub fn replay(&self, revision: PrimaryRevision) -> Result<BTreeMap<Bytes, EarlierValue>, Unreachable> {
        let mut replay = Replay::new(revision, false);
        replay.read(self)?;
        Ok(replay.finish())
    }
}

impl Replay {
    pub(crate) fn new(revision: PrimaryRevision, only_deletions: bool) -> Replay {
        Replay { revision, only_deletions, ..Replay::default() }
    }

    pub(crate) fn read(&mut self, log: &UndoLog) -> Result<(), Unreachable> {
        log.for_each_commit(|commit| {
            if self.bytes <= REPLAY_BYTES_MAX {
                commit.entries.into_iter().for_each(|entry| self.apply(entry));
            }
        })?;
        if self.bytes > REPLAY_BYTES_MAX { Err(Unreachable::TooLarge) } else { Ok(()) }
    }

    /// Passes changes that were not recorded one by one. If the primary has deleted a key whose copy was already gone,
    /// no entry says so.
    pub(crate) fn skip_changes(&mut self, is_gap: bool) {
        if self.only_deletions {
            return;
        }
        for (key, version) in self.displaced.extract_if(|_, version| version.is_some()) {
            self.values.insert(key, EarlierValue { version, is_displaced: false, is_uncertain: false });
        }
        self.absent.clear();
        self.is_after_gap |= is_gap;
    }

    /// Whether the standby's controllers may be deleting the contents or dependents of an object.
    pub(crate) fn has_unfinished_deletion(&self) -> bool {
        !self.terminating.is_empty()
    }

    pub(crate) fn finish(self) -> BTreeMap<Bytes, EarlierValue> {
        let Replay { mut values, displaced, .. } = self;
        for (key, version) in displaced {
            values.insert(key, EarlierValue { version, is_displaced: true, is_uncertain: false });
        }
        values
    }

    fn apply(&mut self, entry: Entry) {
        let kind = entry.kind();
        match kind {
            _ if PrimaryRevision(entry.revision) <= self.revision => {}
            EntryKind::Marked => _ = self.terminating.insert(Bytes::copy_from_slice(&entry.key)),
            _ => _ = self.terminating.remove(&entry.key),
        }
        if self.only_deletions && kind == EntryKind::Created {
            self.values.remove(&entry.key);
        }
        if self.values.contains_key(&entry.key) {
            return;
        }
        if kind == EntryKind::Foreign {
            if !self.displaced.contains_key(&entry.key) && !self.is_after_gap {
                // A recorder that has just started does not know the local objects that the ledger does not list yet.
                let previous = entry.previous.filter(|_| !self.absent.contains(&entry.key));
                let (key, previous) = self.copy(&entry.key, previous);
                self.displaced.insert(key, previous);
            }
            return;
        }
        let displaced = self.displaced.remove(&entry.key);
        self.bytes -= displaced.as_ref().map_or(0, |version| size(&entry.key, version.as_ref()));
        if self.absent.remove(&entry.key) {
            self.bytes -= size(&entry.key, None);
        }
        if kind == EntryKind::Deleted && PrimaryRevision(entry.revision) <= self.revision {
            let (key, _) = self.copy(&entry.key, None);
            self.absent.insert(key);
        }
        let is_ignored = self.only_deletions && matches!(kind, EntryKind::Created | EntryKind::Updated);
        if is_ignored || kind == EntryKind::Repaired || PrimaryRevision(entry.revision) <= self.revision {
            return;
        }
        // Only the leader writes waiting values.
        let was_waiting = entry.previous.as_ref().is_some_and(|previous| previous.is_waiting);
        let (version, is_uncertain) = match displaced {
            _ if self.is_after_gap => (None, kind != EntryKind::Created),
            _ if kind == EntryKind::Created || was_waiting => (entry.previous, false),
            Some(Some(displaced)) => (Some(displaced), false),
            Some(None) => (None, entry.is_damaged),
            None => (entry.previous, entry.is_damaged),
        };
        let (key, version) = self.copy(&entry.key, version);
        self.values.insert(key, EarlierValue { version, is_displaced: false, is_uncertain });
    }

    /// Copies a key and its value, because slices would keep their whole segment in memory.
    fn copy(&mut self, key: &[u8], version: Option<Version>) -> (Bytes, Option<Version>) {
        self.bytes += size(key, version.as_ref());
        let version = version.map(|version| Version { value: Bytes::copy_from_slice(&version.value), ..version });
        (Bytes::copy_from_slice(key), version)
    }
}

fn size(key: &[u8], version: Option<&Version>) -> usize {
    key.len() + version.map_or(0, |version| version.value.len())
}
