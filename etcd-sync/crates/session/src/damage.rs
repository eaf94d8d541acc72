//! The known damage on the standby, and when each key is due for repair. `foreign` finds and repairs it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::foreign::{Damage, DamageKind};
use etcd_sync_core::link::ledger::Ledger;
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

use super::repair_schedule::RepairSchedule;
use crate::repair_schedule::CONTESTED_PAUSE_MS;

/// Maximum number of tracked keys. More damage starts a resync.
pub(super) const DAMAGED_MAX: usize = 100_000;

/// Memory limit for cached values. Beyond it, the correct value is read from the primary when the repair is due.
pub(super) const CACHED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The damaged keys and their repair schedule.
#[derive(Debug, Default)]
pub(super) struct RepairQueue {
    pub(super) keys: BTreeMap<Bytes, Damaged>,
    /// Keys by due time. An entry whose time differs from the key's `due_ms` is obsolete.
    pub(super) order: BTreeSet<(u64, Bytes)>,
    pub(super) cached_bytes: usize,
    pub(super) reads_in_flight: usize,
    pub(super) history: RepairSchedule,
    /// Keys with a newer write, each with the revision that the standby's watch must reach to show it.
    pub(super) superseded: Vec<(StandbyRevision, Bytes)>,
    /// Edits up to this standby revision may be discarded, because the primary has responded since.
    pub(super) confirmed: StandbyRevision,
    pub(super) probe: Option<Probe>,
    /// Number of edits that this session has saved or tried to save, and their bytes.
    pub(super) saved: (u64, u64),
}

/// A pending read that tests whether the primary is available.
#[derive(Debug)]
pub(super) struct Probe {
    /// The standby's revision when the probe was sent.
    pub(super) standby_revision: StandbyRevision,
    pub(super) sent_ms: u64,
    pub(super) is_late: bool,
}

#[derive(Debug)]
pub(super) struct Damaged {
    pub(super) damage: Damage,
    /// The key was already in the ledger of edited keys, so the repaired value is not byte-identical to the primary's.
    pub(super) was_edited: bool,
    /// The value before the first foreign change. If `None`, it is read from the primary.
    pub(super) wanted: Option<Bytes>,
    /// The latest foreign value, if there was room to cache it.
    pub(super) found: Option<Bytes>,
    /// The standby's revision of the latest foreign change.
    pub(super) changed_at: StandbyRevision,
    pub(super) due_ms: u64,
    pub(super) state: State,
    /// The damage is not confirmed: only the status may differ.
    pub(super) needs_comparison: bool,
    /// An earlier session recorded the damage.
    pub(super) is_inherited: bool,
    /// The primary's revision since which reads have found the key absent.
    pub(super) absent_at: Option<PrimaryRevision>,
}

impl Damaged {
    pub(super) fn without_cached_values(damage: Damage, state: State) -> Self {
        Damaged {
            damage,
            was_edited: false,
            wanted: None,
            found: None,
            changed_at: StandbyRevision::ZERO,
            due_ms: u64::MAX,
            state,
            needs_comparison: false,
            is_inherited: false,
            absent_at: None,
        }
    }

    /// Whether a change whose previous value is `found` continues this damage, with no other write in between.
    pub(super) fn is_continued_by(&self, found: Option<&KeyValue>) -> bool {
        match (&self.state, &self.wanted) {
            (State::Deleted, _) => false,
            // The correct value will be read from the primary anyway.
            (_, None) => true,
            (_, Some(_)) => found.is_some_and(|kv| StandbyRevision(kv.mod_revision) == self.changed_at),
        }
    }
}

#[derive(Debug)]
pub(super) enum State {
    Waiting,
    /// A transaction shared with other repairs was refused, so this key is retried in its own.
    RetryAlone,
    /// The primary has not answered a read since the edit.
    Unconfirmed,
    /// Both sides are being read to find the correct value.
    Reading(Sides<Option<ReadResult>>),
    /// A repair of the change at this revision is in flight.
    Sent(StandbyRevision),
    /// The key was written again at or before this revision, and the watch has not delivered that yet.
    Superseded(StandbyRevision),
    /// The key was deleted. It will be copied again from the primary.
    Deleted,
}

/// A key's value on one cluster, or `None` if it is absent.
type ReadResult = Option<KeyValue>;

impl RepairQueue {
    /// The ledger entry for a key. Suspected damage is included, so that it outlives the session.
    pub(super) fn damage(&self, key: &Bytes) -> Option<&Damage> {
        self.keys.get(key).map(|damaged| &damaged.damage)
    }

    /// Whether the key's value is still to be compared with the primary's. It may even be another object.
    pub(super) fn is_suspected(&self, key: &Bytes) -> bool {
        self.keys.get(key).is_some_and(|damaged| damaged.needs_comparison)
    }

    /// The keys that are recorded as deleted.
    pub(super) fn lost(&self) -> Vec<Bytes> {
        let lost = self.keys.iter().filter(|(_, damaged)| matches!(damaged.state, State::Deleted));
        lost.map(|(key, _)| key.clone()).collect()
    }

    /// Whether the stored ledger may list the key as damaged. A write of the key must then update the entry in the same
    /// transaction.
    pub(super) fn has_stored_entry(&self, key: &Bytes, edited: &Ledger) -> bool {
        self.keys.contains_key(key) && edited.is_written(key)
    }

    /// Whether the key stays in the ledger of edited keys after its repair.
    pub(super) fn stays_edited(&self, key: &Bytes) -> bool {
        self.keys.get(key).is_some_and(|damaged| damaged.was_edited)
    }

    /// The edited keys that need a repair: either the contested ones or all others.
    pub(super) fn changed(&self, contested: bool) -> impl Iterator<Item = &[u8]> {
        let is_wanted = move |damaged: &Damaged| {
            damaged.damage.touch != DamageKind::Deleted
                && !damaged.needs_comparison
                && damaged.damage.contested == contested
        };
        self.keys.iter().filter(move |(_, damaged)| is_wanted(damaged)).map(|(key, _)| &key[..])
    }

    /// Loads damage that an earlier session recorded. The correct value is read from the primary. A contested key is
    /// delayed, except at the start of a process.
    pub(super) fn load(&mut self, key: &Bytes, damage: Damage, is_process_start: bool, now_ms: u64) {
        self.history.set(key, damage.times, now_ms);
        let (state, due_ms) = match damage.touch {
            DamageKind::Deleted => (State::Deleted, u64::MAX),
            _ if damage.contested && !is_process_start => (State::Waiting, now_ms + CONTESTED_PAUSE_MS),
            _ => (State::Waiting, now_ms),
        };
        let needs_comparison = damage.needs_comparison();
        self.insert(
            key,
            Damaged { due_ms, needs_comparison, is_inherited: true, ..Damaged::without_cached_values(damage, state) },
        );
    }

    /// Schedules a comparison with the primary for a key that changed at `revision` of the standby.
    pub(super) fn schedule_comparison(&mut self, key: &Bytes, revision: StandbyRevision, now_ms: u64) {
        if self.keys.len() < DAMAGED_MAX && !self.keys.contains_key(key) {
            let damaged =
                Damaged::without_cached_values(Damage::new(DamageKind::Edited, UnixMs::ZERO, 0), State::Waiting);
            self.insert(key, Damaged { changed_at: revision, due_ms: now_ms, needs_comparison: true, ..damaged });
        }
    }

    pub(super) fn insert(&mut self, key: &Bytes, damaged: Damaged) {
        let key = Bytes::copy_from_slice(key);
        self.order.insert((damaged.due_ms, key.clone()));
        self.cached_bytes += damaged.wanted.as_ref().map_or(0, Bytes::len);
        self.keys.insert(key, damaged);
    }

    pub(super) fn remove(&mut self, key: &Bytes) -> Option<Damage> {
        let damaged = self.keys.remove(key)?;
        self.order.remove(&(damaged.due_ms, key.clone()));
        self.cached_bytes -= damaged.wanted.iter().chain(&damaged.found).map(Bytes::len).sum::<usize>();
        if matches!(damaged.state, State::Reading(_)) {
            self.reads_in_flight -= 1;
        }
        Some(damaged.damage)
    }

    pub(super) fn delay(&mut self, key: &Bytes, due_ms: u64, state: State) {
        let Some(damaged) = self.keys.get_mut(key) else { return };
        self.order.remove(&(damaged.due_ms, key.clone()));
        self.order.insert((due_ms, key.clone()));
        damaged.due_ms = due_ms;
        damaged.state = state;
    }

    /// Replaces the edited value that is kept for a key.
    pub(super) fn set_found(&mut self, key: &Bytes, found: Option<&Bytes>) {
        let Some(damaged) = self.keys.get_mut(key) else { return };
        self.cached_bytes -= damaged.found.take().map_or(0, |value| value.len());
        let found = found.filter(|value| self.cached_bytes + value.len() <= CACHED_BYTES_MAX);
        self.cached_bytes += found.map_or(0, |value| value.len());
        damaged.found = found.map(|value| Bytes::copy_from_slice(value));
    }

    /// Makes all unconfirmed edits due.
    pub(super) fn wake_unconfirmed(&mut self, now_ms: u64) {
        let unconfirmed = self.keys.iter().filter(|(_, damaged)| matches!(damaged.state, State::Unconfirmed));
        for key in unconfirmed.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.delay(&key, now_ms, State::Waiting);
        }
    }

    /// Drops the damage once the standby's watch reaches `revision`, unless it shows another foreign change.
    pub(super) fn supersede(&mut self, key: &Bytes, revision: StandbyRevision) {
        self.superseded.push((revision, key.clone()));
        self.delay(key, u64::MAX, State::Superseded(revision));
    }

    /// Ends the repair of a key whose value at `revision` is correct. The key stays tracked until the standby's watch
    /// reaches that revision. Otherwise a late event would be mistaken for the first foreign change, and its previous
    /// value, which is also foreign, for the correct value.
    pub(super) fn finish_without_repair(&mut self, key: &Bytes, revision: StandbyRevision) {
        let Some(damaged) = self.keys.get_mut(key) else { return };
        damaged.changed_at = damaged.changed_at.max(revision);
        self.supersede(key, revision);
    }

    /// Returns the repair time for a key that has just changed, and whether the key is contested.
    pub(super) fn due(&self, key: &Bytes, touch: DamageKind, now_ms: u64) -> (u64, bool) {
        match self.history.pause_ms(key, touch, now_ms) {
            // Deletion marks have priority, because controllers are about to delete the object's contents.
            0 if touch == DamageKind::Marked => (0, false),
            pause_ms => (now_ms + pause_ms, self.history.is_contested(key, touch, now_ms)),
        }
    }
}
