//! Builds the transactions for due repairs. If a key's correct value is unknown, both sides are read first.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Page};
use etcd_sync_core::link::foreign::{self, DamageKind};
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

use super::RepairHandler;
use crate::batch::Write;
use crate::classify::ValueAction;
use crate::commit::Changes;
use crate::damage::{Damaged, State};
use crate::flight::Purpose;
use crate::output::ReadFor;
use crate::{Ended, ReadFailure};

/// Keys per transaction. Each needs a compare, and possibly a ledger operation.
const TXN_KEYS_MAX: usize = 32;

/// Maximum number of keys that are read concurrently.
const READS_MAX: usize = 32;

/// Delay before a key is read again after an inconclusive read.
const READ_AGAIN_MS: u64 = 1_000;

impl RepairHandler<'_> {
    /// Takes the due repairs for one transaction. Requires that no commit is in flight. `seen` is the position of the
    /// standby's watch. `saved` is the number and total size of the values that are already saved.
    pub(crate) fn next_changes(&mut self, seen: StandbyRevision, saved: (u64, u64)) -> Option<Changes> {
        self.check_probe_timeout();
        let superseded = self.standby.repairs.superseded.extract_if(.., |(revision, _)| *revision <= seen);
        for (_, key) in superseded.collect::<Vec<_>>() {
            // Check the state again, because a later write may have superseded the damage at a newer revision.
            let damaged = self.standby.repairs.keys.get(&key);
            if matches!(damaged, Some(Damaged { state: State::Superseded(at), .. }) if *at <= seen) {
                self.standby.drop_damage(&key);
            }
        }
        let limits = self.ctx.config.limits;
        // A key may take two operations: its write and its ledger entry.
        let keys_max = TXN_KEYS_MAX.min(limits.ops / 2).min(limits.keys_compared()).max(1);
        let mut changes = Changes { purpose: Purpose::RepairEdits, ..Changes::default() };
        let mut bytes = 0;
        while let Some((due_ms, key)) = self.standby.repairs.order.first().cloned()
            && due_ms <= self.ctx.now.ms
            && changes.writes.len() < keys_max
        {
            let reading = self.standby.repairs.reads_in_flight;
            let confirmed = self.standby.repairs.confirmed;
            let Some(damaged) = self.standby.repairs.keys.get_mut(&key) else { break };
            let Some(value) = damaged.wanted.clone() else {
                if reading >= READS_MAX {
                    break;
                }
                damaged.state = State::Reading(Sides::default());
                self.standby.repairs.reads_in_flight += 1;
                self.standby.repairs.order.pop_first();
                self.out.read_both(self.ctx, &key, ReadFor::Damage);
                continue;
            };
            if damaged.damage.touch != DamageKind::Marked && damaged.changed_at > confirmed {
                // An edit that is saved takes a transaction of its own.
                if !changes.writes.is_empty() {
                    break;
                }
                match self.on_unconfirmed(&key, seen, saved) {
                    Some(saving) => return Some(saving),
                    None => continue,
                }
            }
            bytes += key.len() + value.len();
            let is_alone = matches!(damaged.state, State::RetryAlone);
            if !changes.writes.is_empty() && (is_alone || bytes > limits.bytes) {
                break;
            }
            damaged.state = State::Sent(damaged.changed_at);
            changes.compares.push(Compare::ModRevision { key: key.clone(), revision: damaged.changed_at.get() });
            self.standby.repairs.order.pop_first();
            changes.writes.push(Write::Put { key, value });
            if is_alone {
                break;
            }
        }
        (!changes.writes.is_empty()).then_some(changes)
    }

    /// Takes the next transaction that deletes a restored copy. A copy is deleted if the primary has deleted its key,
    /// or if the key has a waiting value. Requires that no commit is in flight.
    pub(crate) fn next_stale(&mut self) -> Option<Changes> {
        let standby = &mut *self.standby;
        let mut stale = std::iter::from_fn(|| standby.restored.pop_stale());
        let (key, revision) = stale.find(|(key, _)| !standby.ledger.contains(key))?;
        let compares = vec![Compare::CreateRevision { key: key.clone(), revision: revision.get() }];
        let writes = vec![standby.deletion(self.ctx, key)];
        Some(Changes { writes, compares, purpose: Purpose::DeleteStale, ..Changes::default() })
    }

    /// Clears the damage of the keys that a transaction wrote at `written_at`, unless they were changed again later.
    pub(crate) fn on_overwritten(&mut self, writes: &[Write], written_at: StandbyRevision) {
        for write in writes {
            let key = write.key();
            let Some(damaged) = self.standby.repairs.keys.get(key).filter(|_| self.standby.changes_live(write)) else {
                continue;
            };
            let changed_at = damaged.changed_at;
            let touch = damaged.damage.touch;
            // The same transaction updated the ledger entry.
            if damaged.was_edited {
                self.standby.edited.on_entry_written(key);
            } else {
                self.standby.edited.overwrite(key, written_at);
            }
            if changed_at > written_at {
                let (due_ms, _) = self.standby.repairs.due(key, touch, self.ctx.now.ms);
                self.standby.repairs.delay(key, due_ms, State::Waiting);
                self.standby.edited.upsert_edited(key.clone(), changed_at);
            } else {
                self.standby.repairs.remove(key);
            }
        }
    }

    /// Counts and logs committed repairs.
    pub(crate) fn on_repair_committed(&mut self, writes: &[Write]) {
        for write in writes {
            self.standby.repairs.history.record(write.key(), self.ctx.now.ms);
        }
        self.out.stats.repaired_edits += writes.len() as u64;
        self.out.repair_log.add(&self.ctx.scope, writes.iter().map(Write::key), false);
    }

    /// Handles a repair that was refused at `revision`, because one of its keys has changed again.
    pub(crate) fn on_repair_refused(&mut self, writes: &[Write], revision: StandbyRevision) {
        for write in writes {
            let key = write.key();
            let Some(Damaged { state: State::Sent(sent), changed_at, .. }) = self.standby.repairs.keys.get(key) else {
                continue;
            };
            let state = match writes.len() {
                // The watch has already delivered the newer change.
                1 if sent != changed_at => State::Waiting,
                1 => {
                    self.standby.repairs.supersede(key, revision);
                    continue;
                }
                _ => State::RetryAlone,
            };
            self.standby.repairs.delay(key, self.ctx.now.ms, state);
        }
    }

    /// Handles one side's value of a damaged key. Returns true if the standby no longer has the primary's object.
    pub(crate) fn on_damage_read(
        &mut self,
        side: Side,
        key: &Bytes,
        mut result: Result<Page, ReadFailure>,
    ) -> Result<bool, Ended> {
        let Some(Damaged { state: State::Reading(sides), absent_at, .. }) = self.standby.repairs.keys.get_mut(key)
        else {
            return Ok(false);
        };
        if let (Side::Primary, Ok(page)) = (side, &mut result) {
            // Attaching a lease counts as a deletion, as it does in the stream of changes.
            page.kvs.retain(|kv| kv.lease == 0);
            *absent_at = page.kvs.is_empty().then(|| absent_at.unwrap_or(PrimaryRevision(page.revision)));
        }
        let applied = self.standby.checkpoint.applied();
        let is_deletion_due = *absent_at > Some(applied);
        let is_deleted = absent_at.is_some_and(|revision| revision <= applied);
        // The read cannot fail: one value always fits into a response, and the newest revision is never compacted.
        *sides.get_mut(side) = Some(result.ok().and_then(|page| page.kvs.into_iter().next()));
        let Sides { primary: Some(primary), standby: Some(standby) } = sides else { return Ok(false) };
        let primary = primary.take();
        let standby = standby.take();
        self.standby.repairs.reads_in_flight -= 1;
        self.standby.repairs.delay(key, self.ctx.now.ms + READ_AGAIN_MS, State::Waiting);
        let Some(standby) = standby else {
            self.standby.drop_damage(key);
            return Ok(true);
        };
        self.track_inherited(&standby);
        if is_deletion_due {
            // The key stays damaged until the primary's watch delivers the deletion.
            return Ok(false);
        }
        // If the primary lacks the key or its value must not be written, only the primary's later events can change it.
        let Some(primary) = primary else {
            // The deletions of a withheld resource are not applied.
            if is_deleted && !self.schema.skew.paused.withholds_key(&self.ctx.scope, key) {
                self.standby.restored.mark_stale(key);
            }
            self.standby.repairs.finish_without_repair(key, StandbyRevision(standby.mod_revision));
            return Ok(false);
        };
        let ValueAction::Write(_) = self.classifier().classify_value(&primary)? else {
            self.standby.repairs.finish_without_repair(key, StandbyRevision(standby.mod_revision));
            return Ok(false);
        };
        let has_other_uid = self.are_different_objects(&primary, &standby);
        let Some(damaged) = self.standby.repairs.keys.get_mut(key) else { return Ok(false) };
        if PrimaryRevision(primary.mod_revision) > applied || StandbyRevision(standby.mod_revision) < damaged.changed_at
        {
            // Read again later: the primary's change is not applied yet, or the response predates the foreign change.
            return Ok(false);
        }
        self.standby.restored.untrack(key, StandbyRevision(standby.mod_revision));
        if damaged.needs_comparison && has_other_uid {
            // Handle the key as deleted and recreated, because watchers must see a deletion when the UID changes.
            self.on_foreign_deletion(key, StandbyRevision(standby.mod_revision), 0);
            self.standby.ledger.add(key.clone(), StandbyRevision(standby.mod_revision), StandbyRevision::ZERO);
            return Ok(true);
        }
        let keyring = &self.ctx.config.keyring;
        match foreign::classify_damage(&self.ctx.scope, keyring, key, &primary.value, Some(&standby.value)) {
            None => self.standby.repairs.finish_without_repair(key, StandbyRevision(standby.mod_revision)),
            Some(touch) => {
                damaged.damage.touch = touch;
                if std::mem::take(&mut damaged.needs_comparison) {
                    damaged.damage.since_ms = self.ctx.now.unix_ms;
                    damaged.damage.manager = foreign::changing_manager(keyring, key, &primary.value, &standby.value);
                    self.standby.edited.upsert_edited(key.clone(), StandbyRevision::ZERO);
                }
                damaged.changed_at = StandbyRevision(standby.mod_revision);
                damaged.was_edited = false;
                damaged.wanted = Some(Bytes::copy_from_slice(&primary.value));
                self.standby.repairs.cached_bytes += primary.value.len();
                self.standby.repairs.set_found(key, Some(&standby.value));
                self.standby.repairs.delay(key, self.ctx.now.ms, State::Waiting);
            }
        }
        Ok(false)
    }

    /// Handles a key whose comparison an earlier session did not finish. The key is tracked as a restored copy, so that
    /// it is deleted if the primary lacks it.
    fn track_inherited(&mut self, live: &KeyValue) {
        let standby = &mut *self.standby;
        let is_inherited =
            standby.repairs.keys.get(&live.key).is_some_and(|one| one.needs_comparison && one.is_inherited);
        if is_inherited
            && StandbyRevision(live.create_revision) <= standby.checkpoint.seen
            && !standby.ledger.contains(&live.key)
        {
            standby.restored.insert(live);
            if standby.waiting.contains(&live.key) {
                standby.restored.mark_stale(&live.key);
            }
        }
    }
}
