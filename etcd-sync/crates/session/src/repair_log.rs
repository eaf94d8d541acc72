//! Summarizes repairs by namespace, at most once per second, so that a deleted namespace does not flood the log.

use bytes::Bytes;
use etcd_sync_core::link::tally::NamespaceCounts;
use etcd_sync_core::scope::Scope;

use super::Note;

const INTERVAL_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(super) struct RepairLog {
    deleted: NamespaceCounts,
    changed: NamespaceCounts,
    logged_ms: u64,
}

impl RepairLog {
    pub(super) fn add<'a>(&mut self, scope: &Scope, keys: impl IntoIterator<Item = &'a Bytes>, were_deleted: bool) {
        let tally = if were_deleted { &mut self.deleted } else { &mut self.changed };
        keys.into_iter().for_each(|key| tally.add(scope, key));
    }

    /// Takes the summary if it is due.
    pub(super) fn take_summary_if_due(&mut self, now_ms: u64) -> Option<Note> {
        if self.deleted.total() + self.changed.total() == 0 || now_ms < self.logged_ms + INTERVAL_MS {
            return None;
        }
        self.logged_ms = now_ms;
        Some(Note::Repaired { deleted: std::mem::take(&mut self.deleted), changed: std::mem::take(&mut self.changed) })
    }
}
