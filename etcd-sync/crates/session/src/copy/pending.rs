//! Changes of the primary that wait until the pages before them are written.

use std::collections::VecDeque;

use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::revision::PrimaryRevision;

use crate::{QUEUED_BYTES_MAX, QUEUED_EVENTS_MAX};

/// Limits on the age, size and number of pending changes. They are applied in bulk, because that pauses the copy's
/// writes.
const APPLY_AFTER_MS: u64 = 5_000;
const APPLY_AFTER_BYTES: usize = 1024 * 1024;
const APPLY_AFTER_EVENTS: usize = 5_000;

#[derive(Debug, Default)]
pub(super) struct PendingChanges {
    events: VecDeque<Event>,
    bytes: usize,
    /// The last revision continues in the next message.
    partial: bool,
    since_ms: u64,
}

impl PendingChanges {
    pub(super) fn has_room(&self) -> bool {
        self.bytes < QUEUED_BYTES_MAX && self.events.len() < QUEUED_EVENTS_MAX
    }

    pub(super) fn push(&mut self, events: Vec<Event>, complete: bool, now_ms: u64) {
        if self.events.is_empty() {
            self.since_ms = now_ms;
        }
        self.bytes += events.iter().map(Event::size_bytes).sum::<usize>();
        self.events.extend(events);
        self.partial = !complete;
    }

    /// Takes all changes. Also returns whether the last revision is complete.
    pub(super) fn take(&mut self) -> (VecDeque<Event>, bool) {
        self.bytes = 0;
        (std::mem::take(&mut self.events), !self.partial)
    }

    /// Drops an incomplete revision, which a new watch delivers again from its start. Returns false if a part of it was
    /// already taken. `taken` is the revision of the last change taken.
    pub(super) fn forget_partial_revision(&mut self, taken: PrimaryRevision) -> bool {
        if !self.partial {
            return true;
        }
        let Some(revision) =
            self.events.back().map(Event::revision).filter(|revision| PrimaryRevision(*revision) > taken)
        else {
            return false;
        };
        let complete_event_count = self.events.iter().take_while(|event| event.revision() < revision).count();
        let forgotten: usize = self.events.drain(complete_event_count..).map(|event| event.size_bytes()).sum();
        self.bytes -= forgotten;
        self.partial = false;
        true
    }

    pub(super) fn is_due(&self, now_ms: u64) -> bool {
        !self.events.is_empty()
            && (now_ms >= self.since_ms + APPLY_AFTER_MS
                || self.bytes > APPLY_AFTER_BYTES
                || self.events.len() > APPLY_AFTER_EVENTS)
    }
}
