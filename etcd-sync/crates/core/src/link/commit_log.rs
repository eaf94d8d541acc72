//! The revisions of a copy's transactions, stored on the standby. They identify the copied keys after a crash, even if the
//! standby's history is compacted.
//!
//! A transaction cannot know its own revision, so it writes one entry of the log: the entry's `mod_revision` is its
//! revision, and the entry's value lists the transactions that wrote the entry before. Transactions in flight never share
//! an entry. The log is therefore complete whichever of them are applied, and in any order.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::state::StateKeys;
use crate::etcd::kv::{KeyValue, Revision};
use crate::etcd::request::Op;
use crate::revision::StandbyRevision;

/// Revisions in one entry. Each takes about three bytes.
const ENTRY_REVISIONS_MAX: usize = 128;

/// Entries in the log. Transactions beyond them are not recorded, and their keys can have an unknown origin.
const ENTRIES_MAX: u32 = 1_024;

/// The log's entries, indexed by entry number.
#[derive(Clone, Debug, Default)]
pub struct CommitLog(BTreeMap<u32, Entry>);

#[derive(Clone, Debug, Default)]
struct Entry {
    /// Sorted in ascending order.
    revisions: Vec<StandbyRevision>,
    /// The transaction that is writing the entry. If its outcome is unknown, the entry stays reserved until the session
    /// ends.
    writer: Option<u64>,
}

impl CommitLog {
    /// Adds a stored entry. Malformed keys and values are ignored.
    pub fn load(&mut self, keys: &StateKeys, stored: &KeyValue) {
        let name = stored.key.strip_prefix(&keys.commit_log_prefix[..]).and_then(|name| str::from_utf8(name).ok());
        let number = name.and_then(|name| name.parse().ok()).filter(|number| *number < ENTRIES_MAX);
        if let Some((number, revisions)) = number.zip(decode(stored)) {
            self.0.insert(number, Entry { revisions, writer: None });
        }
    }

    /// All recorded revisions, in no order.
    pub fn revisions(&self) -> impl Iterator<Item = StandbyRevision> {
        self.0.values().flat_map(|entry| entry.revisions.iter().copied())
    }

    /// Removes the revisions up to `seen`. They are no longer needed, because the ledger of local keys is complete up
    /// to that revision.
    pub fn forget_until(&mut self, seen: StandbyRevision) {
        self.0.values_mut().for_each(|entry| entry.revisions.retain(|revision| *revision > seen));
    }

    /// Reserves an entry for a transaction, and returns the operation to add to it. Returns `None` if the log is full.
    pub fn reserve(&mut self, keys: &StateKeys, transaction: u64) -> Option<Op> {
        let is_free = |entry: &Entry| entry.writer.is_none() && entry.revisions.len() < ENTRY_REVISIONS_MAX;
        let number = (0..ENTRIES_MAX).find(|number| self.0.get(number).is_none_or(is_free))?;
        let entry = self.0.entry(number).or_default();
        entry.writer = Some(transaction);
        Some(Op::Put { key: entry_key(keys, number), value: encode(&entry.revisions), lease: 0 })
    }

    /// Frees the entry of a transaction whose outcome is known. `revision` is `None` if it was not applied.
    pub fn release(&mut self, transaction: u64, revision: Option<StandbyRevision>) {
        if let Some(entry) = self.0.values_mut().find(|entry| entry.writer == Some(transaction)) {
            entry.writer = None;
            entry.revisions.extend(revision);
        }
    }

    /// Removes up to `limit` entries without a needed revision, and returns the operations that delete them.
    pub fn remove_unneeded(
        &mut self,
        keys: &StateKeys,
        limit: usize,
        is_needed: impl Fn(StandbyRevision) -> bool,
    ) -> Vec<Op> {
        let unneeded = self.0.extract_if(.., |_, entry| !entry.revisions.iter().any(|&revision| is_needed(revision)));
        unneeded.take(limit).map(|(number, _)| Op::Delete { key: entry_key(keys, number) }).collect()
    }
}

fn entry_key(keys: &StateKeys, number: u32) -> Bytes {
    [&keys.commit_log_prefix[..], number.to_string().as_bytes()].concat().into()
}

/// Encodes revisions as a JSON array of the distances between them, starting from 0.
fn encode(revisions: &[StandbyRevision]) -> Bytes {
    let previous = [StandbyRevision::ZERO].iter().chain(revisions);
    let gaps: Vec<Revision> =
        revisions.iter().zip(previous).map(|(revision, previous)| *revision - *previous).collect();
    serde_json::to_vec(&gaps).expect("numbers are always valid JSON").into()
}

/// Returns the revisions in an entry's value, followed by the entry's own.
fn decode(stored: &KeyValue) -> Option<Vec<StandbyRevision>> {
    let mut revisions: Vec<Revision> = serde_json::from_slice(&stored.value).ok()?;
    let mut previous: Revision = 0;
    for revision in &mut revisions {
        previous = previous.checked_add(*revision).filter(|next| previous < *next && *next < stored.mod_revision)?;
        *revision = previous;
    }
    revisions.push(stored.mod_revision);
    Some(revisions.into_iter().map(StandbyRevision).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys() -> StateKeys {
        StateKeys::new("default")
    }

    fn stored(op: Option<Op>, mod_revision: Revision) -> KeyValue {
        let Some(Op::Put { key, value, .. }) = op else { panic!("an entry is written") };
        KeyValue { key, value, create_revision: 1, mod_revision, lease: 0 }
    }

    fn loaded(entries: &[KeyValue]) -> Vec<Revision> {
        let mut log = CommitLog::default();
        entries.iter().for_each(|entry| log.load(&keys(), entry));
        log.revisions().map(StandbyRevision::get).collect()
    }

    #[test]
    fn transactions_without_a_response_are_recorded() {
        let mut log = CommitLog::default();
        log.reserve(&keys(), 1);
        log.release(1, Some(StandbyRevision(10)));
        let second = log.reserve(&keys(), 2);
        let third = log.reserve(&keys(), 3);
        assert_eq!(loaded(&[stored(second, 15), stored(third, 12)]), [10, 15, 12]);
    }

    #[test]
    fn full_log_rejects_transactions_until_old_revisions_are_dropped() {
        let full_entry =
            Entry { revisions: (1..).map(StandbyRevision).take(ENTRY_REVISIONS_MAX).collect(), writer: None };
        let mut log = CommitLog((0..ENTRIES_MAX).map(|number| (number, full_entry.clone())).collect());
        assert!(log.reserve(&keys(), 1).is_none());
        log.forget_until(StandbyRevision(127));
        assert_eq!(loaded(&[stored(log.reserve(&keys(), 1), 200)]), [128, 200]);
    }

    #[test]
    fn corrupt_entry_is_ignored() {
        for value in ["", "{}", "[5,0]", "[5,-1]", "[20]", "[5,9223372036854775807]"] {
            let entry = Op::Put { key: entry_key(&keys(), 0), value: value.into(), lease: 0 };
            assert!(loaded(&[stored(Some(entry), 20)]).is_empty(), "{value}");
        }
    }
}
