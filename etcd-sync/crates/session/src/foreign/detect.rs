//! Records foreign changes of synchronized keys from the standby's watch.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::foreign::{self, Damage, DamageKind};
use etcd_sync_core::link::paused::Pause;
use etcd_sync_core::link::provenance::{ForeignChange, Repaired};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::{Decision, content};

use super::RepairHandler;
use crate::damage::{CACHED_BYTES_MAX, DAMAGED_MAX, Damaged, State};
use crate::{Ended, Note};

impl RepairHandler<'_> {
    /// Handles another client's put of a synchronized key.
    pub(crate) fn on_foreign_edit(&mut self, change: ForeignChange) -> Result<(), Ended> {
        let ForeignChange { key, revision, previous, now: Some(now) } = change else { return Ok(()) };
        let is_touched = !self.standby.edited.is_untouched(&key);
        let (wanted, was_edited) = match self.standby.repairs.keys.get_mut(&key) {
            // A later read has already seen this change.
            Some(damaged) if revision <= damaged.changed_at => return Ok(()),
            // The damage continues, so keep the value from before its first change.
            Some(damaged) if damaged.is_continued_by(previous.as_ref()) => {
                damaged.changed_at = revision;
                (damaged.wanted.clone(), damaged.was_edited)
            }
            // The synchronizer has presumably written the key in between, so this is new damage.
            Some(damaged) => {
                let was_edited = damaged.was_edited;
                self.standby.drop_damage(&key);
                (previous.map(|kv| kv.value), was_edited)
            }
            None => (previous.map(|kv| kv.value), is_touched),
        };
        let keyring = &self.ctx.config.keyring;
        if let (Some(resource), Some(wanted)) = (content::crd_name(&self.ctx.scope, &key), &wanted)
            && let Some(newer) = foreign::upgraded(keyring, &key, wanted, &now.value)
        {
            self.schema.pause_kind(self.out, resource, Pause::NewerDefinition { kept: newer.versions.into() });
        }
        // The operator may edit the CRD of a paused kind, to remove the cause of the pause.
        let is_own =
            |touch| touch == DamageKind::Edited && self.schema.skew.paused.keeps_definition(&self.ctx.scope, &key);
        let touch = match &wanted {
            Some(wanted) => match foreign::classify_damage(&self.ctx.scope, keyring, &key, wanted, Some(&now.value)) {
                Some(touch) if !is_own(touch) && self.is_synchronized(&key, wanted) => touch,
                // No repair is needed: for example, only the status differs.
                _ => {
                    self.standby.drop_damage(&key);
                    self.standby.edited.add_edited(key, revision);
                    return Ok(());
                }
            },
            // The damage is classified after the primary's value is read.
            None => DamageKind::Edited,
        };
        let (due_ms, contested) = self.standby.repairs.due(&key, touch, self.ctx.now.ms);
        if let Some(damaged) = self.standby.repairs.keys.get_mut(&key) {
            let is_worse = touch == DamageKind::Marked && damaged.damage.touch != touch && !damaged.damage.contested;
            damaged.damage.touch = touch;
            let is_unconfirmed_mark = touch == DamageKind::Marked && matches!(damaged.state, State::Unconfirmed);
            if is_worse || is_unconfirmed_mark || matches!(damaged.state, State::Superseded(_)) {
                self.standby.repairs.delay(&key, due_ms, State::Waiting);
            }
            self.standby.repairs.set_found(&key, Some(&now.value));
            return Ok(());
        }
        if self.standby.repairs.keys.len() >= DAMAGED_MAX {
            return Err(Ended::resync("too many keys were changed on the standby to track them individually"));
        }
        let times = self.standby.repairs.history.recent_repair_count(&key, self.ctx.now.ms);
        let manager = wanted.as_ref().and_then(|wanted| foreign::changing_manager(keyring, &key, wanted, &now.value));
        let damage = Damage { touch, since_ms: self.ctx.now.unix_ms, times, contested, manager, unsaved: false };
        if contested {
            self.out.note(Note::Contested { key: key.clone(), manager: damage.manager.clone() });
        }
        let kept = self.standby.repairs.cached_bytes;
        let wanted = wanted.filter(|value| kept + value.len() <= CACHED_BYTES_MAX);
        let wanted = wanted.map(|value| Bytes::copy_from_slice(&value));
        let damaged = Damaged::without_cached_values(damage, State::Waiting);
        self.standby.repairs.insert(&key, Damaged { was_edited, wanted, changed_at: revision, due_ms, ..damaged });
        self.standby.repairs.set_found(&key, Some(&now.value));
        self.standby.edited.upsert_edited(key, revision);
        Ok(())
    }

    /// Records another client's deletion of a synchronized key, until the key is recreated.
    pub(crate) fn on_foreign_deletion(&mut self, key: &Bytes, revision: StandbyRevision, times: u32) {
        let was_edited = !self.standby.edited.is_untouched(key);
        let earlier = self.standby.repairs.remove(key);
        // Skip the entry if it would make the ledger overflow.
        if !self.standby.edited.has_room_for(key) {
            return;
        }
        let since_ms = earlier.map_or(self.ctx.now.unix_ms, |damage| damage.since_ms);
        let damaged = Damaged::without_cached_values(Damage::new(DamageKind::Deleted, since_ms, times), State::Deleted);
        self.standby.repairs.insert(key, Damaged { was_edited, changed_at: revision, ..damaged });
        self.standby.edited.upsert_edited(key.clone(), revision);
    }

    /// Schedules a comparison with the primary for a value that a command restored.
    pub(crate) fn on_repaired(&mut self, repaired: &Repaired) {
        let Repaired { now, previous, was_local } = repaired;
        self.standby.drop_damage(&now.key);
        self.standby.repairs.schedule_comparison(&now.key, StandbyRevision(now.mod_revision), self.ctx.now.ms);
        // A restored value of a local object is still local, and must never be deleted.
        if *was_local && !previous.as_ref().is_some_and(|previous| self.are_different_objects(previous, now)) {
            return;
        }
        self.standby.restored.insert(now);
        // Record the key in the ledger of edited keys, because the next session's watch will not deliver this repair.
        if self.standby.edited.has_room_for(&now.key) {
            self.standby.edited.upsert_edited(now.key.clone(), StandbyRevision(now.mod_revision));
        }
        if self.standby.waiting.contains(&now.key) {
            self.standby.restored.mark_stale(&now.key);
        }
    }

    /// Whether both values are objects, with different UIDs.
    pub(super) fn are_different_objects(&self, one: &KeyValue, other: &KeyValue) -> bool {
        let uid = |kv| content::header(&self.ctx.config.keyring, kv).map(|header| header.uid);
        uid(one).zip(uid(other)).is_some_and(|(one, other)| one != other)
    }

    /// Whether a value is in scope by its content. Filtered objects are local, and are not repaired.
    fn is_synchronized(&self, key: &Bytes, value: &Bytes) -> bool {
        foreign::header(&self.ctx.config.keyring, key, value).is_none_or(|header| {
            content::decide(&self.ctx.scope, &self.schema.kinds, key, &header) == Decision::InScope
        })
    }
}
