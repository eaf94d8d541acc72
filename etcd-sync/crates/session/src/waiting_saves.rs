//! Waiting values that a resync saves before it replaces or deletes them. A session holds only their hashes, so each value
//! is read first, and no data is written meanwhile.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::link::side::Side;

use super::context::Context;
use super::output::{Output, ReadFor};

/// Maximum number of concurrent reads.
const READS_MAX: usize = 8;

/// The waiting values that must not be lost, by the keys of their objects.
#[derive(Debug, Default)]
pub(super) struct WaitingSaves {
    keys: BTreeMap<Bytes, State>,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    /// The primary lacks the key. The sweep saves the value, unless a watched change replaces it first.
    Surplus,
    /// A queued write replaces the value.
    Wanted,
    Reading,
    Read(Bytes),
}

impl WaitingSaves {
    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    /// Adds a key that the primary lacks.
    pub(super) fn add_surplus(&mut self, key: &[u8]) {
        self.keys.entry(Bytes::copy_from_slice(key)).or_insert(State::Surplus);
    }

    pub(super) fn is_surplus(&self, key: &[u8]) -> bool {
        self.keys.get(key) == Some(&State::Surplus)
    }

    /// Schedules the read of a value that is about to be replaced.
    pub(super) fn schedule_read(&mut self, key: &[u8]) {
        if self.keys.get(key).is_none_or(|state| *state == State::Surplus) {
            self.keys.insert(Bytes::copy_from_slice(key), State::Wanted);
        }
    }

    /// Starts the reads that are due. Returns whether writes must wait for an answer.
    pub(super) fn read_wanted(&mut self, ctx: &Context, out: &mut Output) -> bool {
        let mut reading = self.keys.values().filter(|state| **state == State::Reading).count();
        let wanted = self.keys.iter_mut().filter(|(_, state)| **state == State::Wanted);
        for (key, state) in wanted.take(READS_MAX - reading) {
            out.read_key(ctx, Side::Standby, ctx.fence.keys.waiting_entry(key), ReadFor::Waiting(key.clone()));
            *state = State::Reading;
            reading += 1;
        }
        reading > 0
    }

    pub(super) fn is_reading(&self, key: &[u8]) -> bool {
        self.keys.get(key) == Some(&State::Reading)
    }

    pub(super) fn on_read(&mut self, key: Bytes, value: Bytes) {
        self.keys.insert(key, State::Read(value));
    }

    /// The value to save with the next write of the key.
    pub(super) fn value(&self, key: &[u8]) -> Option<&Bytes> {
        match self.keys.get(key)? {
            State::Read(value) => Some(value),
            _ => None,
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) {
        self.keys.remove(key);
    }
}
