//! The record of keys that are not as the primary has them, and what of it is not written to the standby yet.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use foldhash::HashSet;

use crate::etcd::kv::Revision;

/// Most mirrored keys on record that others have changed on the standby. With more, no key counts as untouched any more.
pub const EDITED_KEYS_MAX: usize = 20_000;

/// The entry of a key that is kept like a local one because nothing tells whose it is. Other entries are empty.
pub const UNKNOWN_ORIGIN: Bytes = Bytes::from_static(b"unknown origin");

/// The keys on record as local, and what of it is not written to the standby yet.
#[derive(Debug, Default)]
pub struct Ledger {
    local: HashSet<Bytes>,
    /// What the standby holds of it: runs behind `local` by what is unwritten.
    written: HashSet<Bytes>,
    unwritten: VecDeque<Entry>,
}

#[derive(Debug)]
struct Entry {
    key: Bytes,
    added: bool,
    /// The standby's revision that told of it.
    revision: Revision,
    /// Not to be written before the standby's history is known up to here: one of our own writes may have taken the key.
    settled_at: Revision,
}

/// Changes of the ledger for one transaction: `true` adds the key, `false` removes it.
pub type LedgerPatch = BTreeMap<Bytes, bool>;

impl Ledger {
    /// The ledger as the standby holds it.
    pub fn new(local: impl IntoIterator<Item = Bytes>) -> Self {
        let local: HashSet<Bytes> = local.into_iter().map(own).collect();
        Ledger { written: local.clone(), local, unwritten: VecDeque::new() }
    }

    /// Whether the key is on record as local.
    pub fn holds(&self, key: &Bytes) -> bool {
        self.local.contains(key)
    }

    /// Whether the standby's record has an entry for the key: whoever writes the key removes it in the same transaction.
    pub fn is_written(&self, key: &Bytes) -> bool {
        self.written.contains(key)
    }

    /// Operations that a put of the key takes: its own, and one for its entry.
    pub fn put_ops(&self, key: &Bytes) -> usize {
        if self.is_written(key) { 2 } else { 1 }
    }

    /// The keys on record, in no order.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.local.iter()
    }

    /// How many keys are on record.
    pub fn len(&self) -> usize {
        self.local.len()
    }

    /// Whether no key is on record.
    pub fn is_empty(&self) -> bool {
        self.local.is_empty()
    }

    /// How many changes wait to be written.
    pub fn unwritten(&self) -> usize {
        self.unwritten.len()
    }

    /// Whether the next of them can be written with the standby's history known up to `seen`.
    pub fn is_settled(&self, seen: Revision) -> bool {
        self.unwritten.front().is_none_or(|entry| entry.settled_at <= seen)
    }

    /// Puts a key on record, learnt at `revision` of the standby, to be written once the history up to `settled_at` is known.
    pub fn add(&mut self, key: Bytes, revision: Revision, settled_at: Revision) {
        let key = own(key);
        if self.local.insert(key.clone()) {
            self.unwritten.push_back(Entry { key, added: true, revision, settled_at });
        }
    }

    /// Puts a mirrored key on the record of edited ones, or the mark that there are too many.
    pub fn add_edited(&mut self, key: Bytes, revision: Revision) {
        let key = if self.local.len() < EDITED_KEYS_MAX { key } else { Bytes::new() };
        self.add(key, revision, 0);
    }

    /// The same for a key that may be on record already: its entry is written again, with what is known of it now.
    pub fn add_edited_again(&mut self, key: Bytes, revision: Revision) {
        if self.local.contains(&key) && self.unwritten.iter().all(|entry| entry.key != key) {
            self.unwritten.push_back(Entry { key: own(key), added: true, revision, settled_at: 0 });
        } else {
            self.add_edited(key, revision);
        }
    }

    /// Whether an entry for an edited key would not become the mark that there are too many.
    pub fn has_room_for(&self, key: &Bytes) -> bool {
        self.local.contains(key) || self.local.len() < EDITED_KEYS_MAX
    }

    /// The entry of a key was written with the key itself: it need not be written again.
    pub fn on_entry_written(&mut self, key: &Bytes) {
        if self.written.contains(key) {
            self.unwritten.retain(|entry| entry.key != key);
        }
    }

    /// Whether a mirrored key was never changed by others, as far as this record of edited keys shows.
    pub fn is_untouched(&self, key: &Bytes) -> bool {
        !self.local.contains(key) && !self.local.contains(&b""[..])
    }

    /// Takes a key off the record.
    pub fn remove(&mut self, key: Bytes, revision: Revision) {
        if self.local.remove(&key) {
            self.unwritten.push_back(Entry { key, added: false, revision, settled_at: 0 });
        }
    }

    /// Takes all keys off the record that are not wanted on it any more.
    pub fn retain(&mut self, is_wanted: impl Fn(&Bytes) -> bool) {
        let mut gone: Vec<Bytes> =
            self.local.iter().filter(|key| !key.is_empty() && !is_wanted(key)).cloned().collect();
        gone.sort_unstable();
        gone.into_iter().for_each(|key| self.remove(key, 0));
    }

    /// Takes a key off the record because we write it; the caller removes its entry in the same transaction.
    /// `revision` is that of our write: what was learnt of a later one stands.
    pub fn overwrite(&mut self, key: &Bytes, revision: Revision) {
        if !self.is_written(key) && !self.holds(key) {
            return;
        }
        self.written.remove(key);
        if self.unwritten.iter().any(|entry| entry.key == key && entry.revision > revision) {
            return;
        }
        if self.local.remove(key) {
            self.unwritten.retain(|entry| entry.key != key);
        }
    }

    /// Up to `most` changes to write with the next transaction, and the revision of the standby that the written record
    /// then covers; `seen` is how far the standby's history is known.
    pub fn take(&mut self, most: usize, seen: Revision) -> (LedgerPatch, Revision) {
        let settled = self.unwritten.iter().take(most).take_while(|entry| entry.settled_at <= seen);
        let count = settled.count();
        let mut patch: LedgerPatch = self.unwritten.drain(..count).map(|entry| (entry.key, entry.added)).collect();
        // What is known to have left the record is not put on it, even for a moment: a copy that began there would believe it.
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

/// A copy: a key from an answer is a slice that would keep the whole answer in memory.
fn own(key: Bytes) -> Bytes {
    Bytes::copy_from_slice(&key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_never_claims_more_than_is_written() {
        let mut ledger = Ledger::default();
        ledger.add(Bytes::from_static(b"a"), 11, 0);
        ledger.add(Bytes::from_static(b"b"), 15, 18);
        let (patch, covered) = ledger.take(1, 20);
        assert_eq!((patch.len(), covered), (1, 14));
        assert_eq!(ledger.take(1, 17).0.len(), 0);
        let (patch, covered) = ledger.take(1, 20);
        assert_eq!((patch.len(), covered), (1, 20));
    }

    #[test]
    fn what_is_known_to_be_ours_since_is_not_written_as_local() {
        let (a, mut ledger) = (Bytes::from_static(b"a"), Ledger::default());
        ledger.add(a.clone(), 11, 0);
        ledger.remove(a.clone(), 15);
        let (patch, covered) = ledger.take(1, 20);
        assert_eq!((patch.len(), covered), (0, 14), "the removal at 15 is not written yet");
        assert_eq!(ledger.take(1, 20).0, LedgerPatch::from([(a, false)]));
    }
}
