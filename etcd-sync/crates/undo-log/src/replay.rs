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
pub struct EarlierValue<V = Version> {
    /// `None` if the primary did not have the key.
    pub version: Option<V>,
    /// Only other clients of the standby have changed the key since. Without a version, they have created it.
    pub is_displaced: bool,
    /// The standby's copy was damaged before the log began, or the key was first recorded after a gap. So the primary
    /// may have had another value.
    pub is_uncertain: bool,
}

pub(crate) struct Replay<V, K> {
    revision: PrimaryRevision,
    /// Ignores creations and edits, so each key gets the value that it had before its deletion.
    only_deletions: bool,
    /// Stores a replaced value. It must not return a slice, which would keep its whole segment in memory.
    keep: K,
    values: BTreeMap<Bytes, EarlierValue<V>>,
    /// For keys that other clients changed after the leader's last write: the value before the first change, and its size.
    displaced: HashMap<Bytes, (Option<V>, usize)>,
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
        let copy = |_: &[u8], version: &Version| Version { value: Bytes::copy_from_slice(&version.value), ..*version };
        let mut replay = Replay::new(revision, false, copy);
        replay.read(self)?;
        Ok(replay.finish())
    }
}

impl<V, K: FnMut(&[u8], &Version) -> V> Replay<V, K> {
    pub(crate) fn new(revision: PrimaryRevision, only_deletions: bool, keep: K) -> Self {
        Replay {
            revision,
            only_deletions,
            keep,
            values: BTreeMap::new(),
            displaced: HashMap::default(),
            absent: HashSet::default(),
            bytes: 0,
            is_after_gap: false,
            terminating: HashSet::default(),
        }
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
        for (key, (version, _)) in self.displaced.extract_if(|_, (version, _)| version.is_some()) {
            self.values.insert(key, EarlierValue { version, is_displaced: false, is_uncertain: false });
        }
        self.absent.clear();
        self.is_after_gap |= is_gap;
    }

    /// Whether the standby's controllers may be deleting the contents or dependents of an object.
    pub(crate) fn has_unfinished_deletion(&self) -> bool {
        !self.terminating.is_empty()
    }

    pub(crate) fn finish(self) -> BTreeMap<Bytes, EarlierValue<V>> {
        let Replay { mut values, displaced, .. } = self;
        for (key, (version, _)) in displaced {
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
                let kept = self.store(&entry.key, previous);
                self.displaced.insert(Bytes::copy_from_slice(&entry.key), kept);
            }
            return;
        }
        let displaced = self.displaced.remove(&entry.key);
        self.bytes -= displaced.as_ref().map_or(0, |(_, size)| *size);
        if self.absent.remove(&entry.key) {
            self.bytes -= entry.key.len();
        }
        if kind == EntryKind::Deleted && PrimaryRevision(entry.revision) <= self.revision {
            self.bytes += entry.key.len();
            self.absent.insert(Bytes::copy_from_slice(&entry.key));
        }
        let is_ignored = self.only_deletions && matches!(kind, EntryKind::Created | EntryKind::Updated);
        if is_ignored || kind == EntryKind::Repaired || PrimaryRevision(entry.revision) <= self.revision {
            return;
        }
        // Only the leader writes waiting values.
        let was_waiting = entry.previous.as_ref().is_some_and(|previous| previous.is_waiting);
        let key = Bytes::copy_from_slice(&entry.key);
        let ((version, _), is_uncertain) = match displaced {
            _ if self.is_after_gap => (self.store(&key, None), kind != EntryKind::Created),
            _ if kind == EntryKind::Created || was_waiting => (self.store(&key, entry.previous), false),
            Some((version, size)) => {
                self.bytes += size;
                let is_uncertain = version.is_none() && entry.is_damaged;
                ((version, size), is_uncertain)
            }
            None => (self.store(&key, entry.previous), entry.is_damaged),
        };
        self.values.insert(key, EarlierValue { version, is_displaced: false, is_uncertain });
    }

    /// Keeps a value, and counts its size with that of its key.
    fn store(&mut self, key: &[u8], version: Option<Version>) -> (Option<V>, usize) {
        let size = key.len() + version.as_ref().map_or(0, |version| version.value.len());
        self.bytes += size;
        (version.map(|version| (self.keep)(key, &version)), size)
    }
}
