//! Two ledgers list the standby's keys that are not exact copies: one for local keys, and one for edited keys.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use foldhash::HashSet;

use crate::revision::StandbyRevision;

/// Maximum size of the ledger of edited keys. Beyond it, the empty key is added as an overflow marker, and all keys
/// count as edited.
pub const EDITED_KEYS_MAX: usize = 20_000;

/// Entry value for a key that is kept as local because its origin is unknown. Other entries are empty.
pub const UNKNOWN_ORIGIN: Bytes = Bytes::from_static(b"unknown origin");

/// A set of keys, and the changes to it that are not stored on the standby yet.
#[derive(Debug, Default)]
pub struct Ledger {
    keys: HashSet<Bytes>,
    /// The entries stored on the standby. They differ from `keys` by the `unwritten` changes.
    written: HashSet<Bytes>,
    unwritten: VecDeque<Entry>,
}

#[derive(Debug)]
struct Entry {
    key: Bytes,
    added: bool,
    /// The standby's revision at which the change was observed.
    revision: StandbyRevision,
    /// Store the entry only after the standby's watch reaches this revision, because the synchronizer may have
    /// overwritten the key.
    settled_at: StandbyRevision,
}

/// Changes of the ledger for one transaction: `true` adds the key, `false` removes it.
pub type LedgerPatch = BTreeMap<Bytes, bool>;

impl Ledger {
    /// Creates a ledger from its stored entries.
    pub fn new(local: impl IntoIterator<Item = Bytes>) -> Self {
        let local: HashSet<Bytes> = local.into_iter().map(copy_key).collect();
        Ledger { written: local.clone(), keys: local, unwritten: VecDeque::new() }
    }

    pub fn contains(&self, key: &Bytes) -> bool {
        self.keys.contains(key)
    }

    /// Whether the standby stores an entry for the key. A write of the key must remove it in the same transaction.
    pub fn is_written(&self, key: &Bytes) -> bool {
        self.written.contains(key)
    }

    /// Number of operations for a put of the key, including the removal of its entry.
    pub fn put_ops(&self, key: &Bytes) -> usize {
        if self.is_written(key) { 2 } else { 1 }
    }

    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.iter()
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// How many changes wait to be written.
    pub fn unwritten(&self) -> usize {
        self.unwritten.len()
    }

    /// Whether the oldest unwritten change can be stored, given that the standby's watch has reached `seen`. True if
    /// there is no such change.
    pub fn is_settled(&self, seen: StandbyRevision) -> bool {
        self.unwritten.front().is_none_or(|entry| entry.settled_at <= seen)
    }

    /// Adds a key observed at `revision` of the standby. It is stored once the standby's watch reaches `settled_at`.
    pub fn add(&mut self, key: Bytes, revision: StandbyRevision, settled_at: StandbyRevision) {
        let key = copy_key(key);
        if self.keys.insert(key.clone()) {
            self.unwritten.push_back(Entry { key, added: true, revision, settled_at });
        }
    }

    /// Adds an edited key, or the overflow marker if the ledger is full.
    pub fn add_edited(&mut self, key: Bytes, revision: StandbyRevision) {
        let key = if self.keys.len() < EDITED_KEYS_MAX { key } else { Bytes::new() };
        self.add(key, revision, StandbyRevision::ZERO);
    }

    /// Like [`Ledger::add_edited`], but also rewrites an existing entry with current details.
    pub fn upsert_edited(&mut self, key: Bytes, revision: StandbyRevision) {
        if self.keys.contains(&key) && self.unwritten.iter().all(|entry| entry.key != key) {
            self.unwritten.push_back(Entry {
                key: copy_key(key),
                added: true,
                revision,
                settled_at: StandbyRevision::ZERO,
            });
        } else {
            self.add_edited(key, revision);
        }
    }

    /// Whether an edited key can be added without an overflow.
    pub fn has_room_for(&self, key: &Bytes) -> bool {
        self.keys.contains(key) || self.keys.len() < EDITED_KEYS_MAX
    }

    /// Adds a key whose entry a transaction has stored at `revision`. The next write of the key must remove it.
    pub fn add_written(&mut self, key: Bytes, revision: StandbyRevision) {
        self.written.insert(copy_key(key.clone()));
        self.add(key, revision, StandbyRevision::ZERO);
    }

    /// Drops the pending changes of an entry that was written together with its key.
    pub fn on_entry_written(&mut self, key: &Bytes) {
        if self.written.contains(key) {
            self.unwritten.retain(|entry| entry.key != key);
        }
    }

    /// Whether the ledger of edited keys has neither this key nor the overflow marker.
    pub fn is_untouched(&self, key: &Bytes) -> bool {
        !self.keys.contains(key) && !self.keys.contains(&b""[..])
    }

    pub fn remove(&mut self, key: Bytes, revision: StandbyRevision) {
        if self.keys.remove(&key) {
            self.unwritten.push_back(Entry { key, added: false, revision, settled_at: StandbyRevision::ZERO });
        }
    }

    /// Removes the keys for which `is_wanted` is false. The overflow marker stays.
    pub fn retain(&mut self, is_wanted: impl Fn(&Bytes) -> bool) {
        let mut gone: Vec<Bytes> = self.keys.iter().filter(|key| !key.is_empty() && !is_wanted(key)).cloned().collect();
        gone.sort_unstable();
        gone.into_iter().for_each(|key| self.remove(key, StandbyRevision::ZERO));
    }

    /// Removes a key that the synchronizer wrote at `revision`, unless a later change was observed. The caller deletes
    /// the entry in the same transaction.
    pub fn overwrite(&mut self, key: &Bytes, revision: StandbyRevision) {
        if !self.is_written(key) && !self.contains(key) {
            return;
        }
        self.written.remove(key);
        if self.unwritten.iter().any(|entry| entry.key == key && entry.revision > revision) {
            return;
        }
        if self.keys.remove(key) {
            self.unwritten.retain(|entry| entry.key != key);
        }
    }

    /// Takes up to `limit` changes for the next transaction. Also returns the standby's revision up to which the stored
    /// ledger is then complete. `seen` is the position of the standby's watch.
    pub fn take(&mut self, limit: usize, seen: StandbyRevision) -> (LedgerPatch, StandbyRevision) {
        let settled = self.unwritten.iter().take(limit).take_while(|entry| entry.settled_at <= seen);
        let count = settled.count();
        let mut patch: LedgerPatch = self.unwritten.drain(..count).map(|entry| (entry.key, entry.added)).collect();
        // Skip additions whose removal is already queued. A copy that started between the two would treat the key as
        // local.
        for gone in self.unwritten.iter().filter(|entry| !entry.added) {
            if patch.get(&gone.key) == Some(&true) {
                patch.remove(&gone.key);
            }
        }
        for (key, added) in &patch {
            if *added {
                self.written.insert(key.clone())
            } else {
                self.written.remove(key)
            };
        }
        let covered = self.unwritten.front().map_or(seen, |next| seen.min(next.revision - 1));
        (patch, covered)
    }
}

/// Copies a key, because a slice would keep the whole response in memory.
fn copy_key(key: Bytes) -> Bytes {
    Bytes::copy_from_slice(&key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn covered_revision_stops_before_the_first_unwritten_change() {
        let mut ledger = Ledger::default();
        ledger.add(Bytes::from_static(b"a"), StandbyRevision(11), StandbyRevision::ZERO);
        ledger.add(Bytes::from_static(b"b"), StandbyRevision(15), StandbyRevision(18));
        let (patch, covered) = ledger.take(1, StandbyRevision(20));
        assert_eq!((patch.len(), covered), (1, StandbyRevision(14)));
        assert_eq!(ledger.take(1, StandbyRevision(17)).0.len(), 0);
        let (patch, covered) = ledger.take(1, StandbyRevision(20));
        assert_eq!((patch.len(), covered), (1, StandbyRevision(20)));
    }

    #[test]
    fn addition_is_skipped_if_its_removal_is_queued() {
        let a = Bytes::from_static(b"a");
        let mut ledger = Ledger::default();
        ledger.add(a.clone(), StandbyRevision(11), StandbyRevision::ZERO);
        ledger.remove(a.clone(), StandbyRevision(15));
        let (patch, covered) = ledger.take(1, StandbyRevision(20));
        assert_eq!((patch.len(), covered), (0, StandbyRevision(14)), "the removal at 15 is not written yet");
        assert_eq!(ledger.take(1, StandbyRevision(20)).0, LedgerPatch::from([(a, false)]));
    }
}
