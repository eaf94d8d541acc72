//! What was put back is told by namespace, once a second at most: a deleted namespace is one trouble, not a thousand.

use bytes::Bytes;
use etcd_sync_core::link::tally::Tally;
use etcd_sync_core::scope::Scope;

use super::Note;

const INTERVAL_MS: u64 = 1_000;

/// What was put back and is not told yet.
#[derive(Debug, Default)]
pub(super) struct Telling {
    deleted: Tally,
    changed: Tally,
    told_ms: u64,
}

impl Telling {
    /// Keys are back that others had deleted, or changed.
    pub(super) fn add<'a>(&mut self, scope: &Scope, keys: impl IntoIterator<Item = &'a Bytes>, were_deleted: bool) {
        let tally = if were_deleted { &mut self.deleted } else { &mut self.changed };
        keys.into_iter().for_each(|key| tally.add(scope, key));
    }

    /// What is to be told now, if anything.
    pub(super) fn due(&mut self, now_ms: u64) -> Option<Note> {
        if self.deleted.total() + self.changed.total() == 0 || now_ms < self.told_ms + INTERVAL_MS {
            return None;
        }
        self.told_ms = now_ms;
        Some(Note::PutBack { deleted: std::mem::take(&mut self.deleted), changed: std::mem::take(&mut self.changed) })
    }
}
