//! Limits the deletions and overwrites of a copy. Each is proved correct, approved, saved first, or refused.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::etcd::request::{Op, Page};
use etcd_sync_core::link::approval::{Evidence, Losses};
use etcd_sync_core::link::provenance::Origin;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use foldhash::HashMap;

use super::batch::Write;
use super::classify::Change;
use super::context::Context;
use super::history::HistoryState;
use super::overwrites::{Overwrites, SAVED_BYTES_MAX, SAVED_KEYS_MAX, ValueCount, installed_at};
use super::standby::StandbyState;
use super::waiting_saves::WaitingSaves;
use super::{Ended, ReadFailure, SessionRefusal, Stats};

/// Losses of the current copy, and the values saved because of them.
#[derive(Debug, Default)]
pub(super) struct LossTally {
    /// Deletions and overwrites that the operator's approval does not cover.
    pub(super) unapproved: Losses,
    /// Number of synchronized keys that the sweep has seen.
    pub(super) synchronized: u64,
    /// Number of values saved on the standby, and their bytes.
    pub(super) saved: (u64, u64),
    /// Values to save in the transaction that overwrites them.
    pub(super) saves: HashMap<Bytes, Bytes>,
    /// Values that only the standby has. The sweep saves them, unless a watched change replaces them first.
    surplus: HashMap<Bytes, Bytes>,
    surplus_bytes: u64,
    pub(super) waiting: WaitingSaves,
    /// The overwrites that were counted before the first sync.
    overwrites: Overwrites,
    /// The first sync has replaced a value that cannot come from the standby's installation.
    has_replaced_user_data: bool,
}

impl LossTally {
    /// Starts with the number of values that are already saved on the standby, and their bytes.
    pub(super) fn new(saved: (u64, u64), overwrites: Overwrites) -> Self {
        LossTally { saved, overwrites, ..LossTally::default() }
    }

    /// Whether values were saved, and all those of this session may come from the standby's installation.
    pub(super) fn has_saved_only_installer_objects(&self) -> bool {
        self.saved.0 > 0 && !self.has_replaced_user_data
    }

    /// Refuses if saving `keys` more values of `bytes` in total would exceed the limits.
    pub(super) fn check_saving(&self, keys: u64, bytes: u64, losses: &Losses) -> Result<(), Ended> {
        let (saved_keys, saved_bytes) = self.saved;
        if saved_keys + keys > SAVED_KEYS_MAX || saved_bytes + bytes > SAVED_BYTES_MAX {
            return Err(Ended::Refused(SessionRefusal::Unproved { losses: Box::new(losses.clone()) }));
        }
        Ok(())
    }

    /// The operations and bytes that saving the key adds to a transaction.
    pub(super) fn save_cost(&self, key: &Bytes) -> (usize, usize) {
        self.value_to_save(key).map_or((0, 0), |value| (1, key.len() + value.len()))
    }

    /// The value to save when the key is written. Only one value per key can be saved. If the key has both a waiting
    /// value and a live object, the waiting value is saved, because it came from the primary.
    pub(super) fn value_to_save(&self, key: &Bytes) -> Option<&Bytes> {
        self.waiting.value(key).or_else(|| self.saves.get(key))
    }

    /// Removes and returns the value of [`Self::value_to_save`].
    pub(super) fn take_save(&mut self, key: &Bytes) -> Option<Bytes> {
        let live = self.saves.remove(key);
        self.waiting.value(key).cloned().inspect(|_| self.waiting.remove(key)).or(live)
    }

    /// Forgets the values that an applied write replaced or deleted. Call it before `standby` is updated.
    pub(super) fn forget(&mut self, standby: &StandbyState, write: &Write) {
        if standby.changes_live(write) {
            self.saves.remove(write.key());
            self.take_surplus(write.key());
        }
        if !matches!(write, Write::DeleteLive { .. }) {
            self.waiting.remove(write.key());
        }
    }

    /// Keeps track of a surplus value that the copy moves from its live key to the waiting entry.
    pub(super) fn on_moved_to_waiting(&mut self, key: &Bytes) {
        if self.take_surplus(key).is_some() {
            self.waiting.add_surplus(key);
        }
    }

    /// Frees the values that are still held when a copy ends. Their keys were left unchanged.
    pub(super) fn forget_all(&mut self) {
        (self.saves, self.surplus, self.surplus_bytes, self.waiting) = Default::default();
    }

    fn take_surplus(&mut self, key: &Bytes) -> Option<Bytes> {
        self.surplus.remove(key).inspect(|value| self.surplus_bytes -= value.len() as u64)
    }
}

/// Decides whether a deletion or overwrite is proved, approved, or needs a saved value.
pub(super) struct LossPolicy<'a> {
    pub(super) ctx: &'a Context,
    pub(super) standby: &'a StandbyState,
    pub(super) history: &'a HistoryState,
}

impl LossPolicy<'_> {
    /// Whether no other client has changed the synchronized key. The record of edits is complete up to `seen`.
    fn is_untouched(&self, standby: &KeyValue) -> bool {
        !self.history.trust.edits_unknown
            && StandbyRevision(standby.mod_revision) <= self.standby.origins.revision_bounds.seen
            && self.standby.edited.is_untouched(&standby.key)
            && !self.standby.ledger.contains(&standby.key)
    }

    /// Whether the approval covers the loss of this key.
    pub(super) fn is_covered(&self, key: &[u8]) -> bool {
        self.history.approval.as_ref().is_some_and(|approval| approval.covers(&self.ctx.scope, key))
    }

    /// Whether the primary's value is no newer than the synchronized data.
    pub(super) fn is_older(&self, primary: &KeyValue) -> bool {
        PrimaryRevision(primary.mod_revision) <= self.history.trust.floor
    }

    /// Refuses if an older value of the primary, which differs from the standby's, proves a different history.
    pub(super) fn check_older_value(&self, primary: &KeyValue, standby: &KeyValue) -> Result<(), Ended> {
        let is_proof =
            self.history.trust.proves_by_value && PrimaryRevision(primary.mod_revision) > self.history.trust.proved;
        if !is_proof || !self.is_untouched(standby) {
            return Ok(());
        }
        let evidence =
            Evidence::ValueDiffers { key: printable(&primary.key), revision: PrimaryRevision(primary.mod_revision) };
        Err(Ended::Refused(SessionRefusal::OtherHistory { evidence }))
    }

    /// Whether an overwrite with older data counts as a loss. Repairing another client's edit does not.
    pub(super) fn loses_when_overwritten(&self, standby: &KeyValue) -> bool {
        self.is_untouched(standby) && !self.is_covered(&standby.key)
    }

    /// Whether the standby's value, last changed at `mod_revision`, must be saved before it is removed.
    pub(super) fn must_save(&self, key: &Bytes, mod_revision: StandbyRevision) -> bool {
        let came_into_scope = self.history.trust.other_scope && self.standby.edited.is_untouched(key);
        let is_proved = self.history.trust.covers(mod_revision) && !came_into_scope;
        !is_proved && !self.is_covered(key)
    }

    /// Whether the key's waiting value must be saved before a page replaces it with `primary`.
    pub(super) fn must_save_waiting(&self, primary: &KeyValue) -> bool {
        self.standby.waiting.get(&primary.key).is_some_and(|entry| {
            self.is_older(primary) && self.must_save(&primary.key, entry.changed) && !entry.has_value(&primary.value)
        })
    }

    /// Refuses if `losses` exceed the deletion limits for `scope` synchronized keys. `is_final` means that both counts
    /// are complete.
    pub(super) fn check_limit(&self, losses: &Losses, scope: u64, is_final: bool) -> Result<(), Ended> {
        // The limit applies only to losses beyond those approved in `rejoin`.
        let unknown = losses.count().saturating_sub(self.standby.checkpoint.accepted_deletions.unwrap_or(0));
        let limits = &self.ctx.config.deletion_limits;
        if unknown == 0 || limits.allows(unknown, scope) && !(is_final && limits.is_nearly_all(unknown, scope)) {
            return Ok(());
        }
        Err(Ended::Refused(SessionRefusal::Deletions { losses: Box::new(losses.clone()), synchronized_keys: scope }))
    }
}

/// Counts the losses of a copy as they happen, and refuses those beyond the limits.
pub(super) struct LossCounter<'a> {
    pub(super) policy: LossPolicy<'a>,
    pub(super) tally: &'a mut LossTally,
    pub(super) stats: &'a mut Stats,
}

impl LossCounter<'_> {
    /// Checks, counts and saves a value that the copy is about to overwrite with older data.
    pub(super) fn on_overwrite(&mut self, primary: &KeyValue, standby: Option<&KeyValue>) -> Result<(), Ended> {
        if self.policy.standby.checkpoint.phase == Phase::FirstSync {
            return standby.map_or(Ok(()), |standby| self.on_first_overwrite(primary, standby));
        }
        let Some(standby) = standby.filter(|_| self.policy.is_older(primary)) else { return Ok(()) };
        self.policy.check_older_value(primary, standby)?;
        if self.policy.loses_when_overwritten(standby) {
            self.tally.unapproved.add_overwrite(&self.policy.ctx.scope, &standby.key);
            self.check_losses()?;
        }
        if self.policy.must_save(&standby.key, StandbyRevision(standby.mod_revision)) {
            self.save_with_write(standby)?;
        }
        Ok(())
    }

    /// Saves an original value of the standby before a first sync replaces it. The limits are checked again, because
    /// clients may have written since the initial count.
    fn on_first_overwrite(&mut self, primary: &KeyValue, standby: &KeyValue) -> Result<(), Ended> {
        let LossPolicy { ctx, standby: StandbyState { checkpoint, origins, .. }, history } = self.policy;
        let LossTally { overwrites, saved, saves, .. } = &*self.tally;
        if !overwrites.is_original(&ctx.scope, checkpoint.base, &origins.own, standby)
            || saves.contains_key(&standby.key)
        {
            return Ok(());
        }
        let installed_at = || installed_at(&ctx.config.keyring, standby, primary, checkpoint.base, ctx.now.unix_ms);
        let is_from_installer = |until| installed_at().is_some_and(|time| time <= until);
        let value = ValueCount::of(standby, primary);
        let is_user_data = match history.approval.as_ref().filter(|given| given.covers(&ctx.scope, &standby.key)) {
            Some(approval) if !approval.is_edited_later(&ctx.config.keyring, standby) => return Ok(()),
            Some(_) if value.can_be_saved(*saved) => true,
            Some(approval) if approval.allows_unsaved_edits() => return Ok(()),
            Some(_) => return Err(Ended::Refused(SessionRefusal::EditedAfterApproval)),
            None if checkpoint.installed_until.is_some_and(is_from_installer) => return Ok(()),
            None if overwrites.allows(ctx.config.deletion_limits, *saved, value) => installed_at().is_none(),
            None => {
                let replaced = saved.0 + 1;
                let keys = overwrites.keys.max(replaced);
                return Err(Ended::Refused(SessionRefusal::Overwrites { replaced, keys }));
            }
        };
        self.tally.has_replaced_user_data |= is_user_data;
        self.save_with_write(standby)
    }

    /// Holds a value that only the standby has, in case the primary writes its key before the sweep saves it. This is
    /// needed only if revisions cannot be compared. Otherwise, a watched change is newer than every synchronized value.
    pub(super) fn on_surplus(&mut self, standby: &KeyValue) -> Result<(), Ended> {
        if self.policy.history.trust.floor != PrimaryRevision::MAX
            || self.policy.standby.origin(standby) == Origin::Local
            || !self.policy.must_save(&standby.key, StandbyRevision(standby.mod_revision))
        {
            return Ok(());
        }
        let tally = &mut *self.tally;
        tally.surplus_bytes += standby.value.len() as u64;
        tally.check_saving(tally.surplus.len() as u64 + 1, tally.surplus_bytes, &tally.unapproved)?;
        tally.surplus.insert(Bytes::copy_from_slice(&standby.key), Bytes::copy_from_slice(&standby.value));
        Ok(())
    }

    /// Like [`Self::on_surplus`], for the waiting values in the range of a page. `primary` has the page's keys.
    pub(super) fn on_surplus_waiting(&mut self, range: &KeyRange, primary: &[KeyValue]) -> Result<(), Ended> {
        if self.policy.history.trust.floor != PrimaryRevision::MAX {
            return Ok(());
        }
        for (key, _, changed) in self.policy.standby.surplus_waiting(range, primary) {
            if self.policy.must_save(&key, changed) {
                self.tally.waiting.add_surplus(&key);
                self.check_waiting()?;
            }
        }
        Ok(())
    }

    /// Saves the key's waiting value, if necessary, with the write of a page that replaces or deletes it.
    pub(super) fn on_waiting_replaced(&mut self, primary: &KeyValue) -> Result<(), Ended> {
        if !self.policy.must_save_waiting(primary) {
            return Ok(());
        }
        self.tally.waiting.schedule_read(&primary.key);
        self.check_waiting()
    }

    pub(super) fn on_waiting_read(&mut self, key: Bytes, result: Result<Page, ReadFailure>) -> Result<(), Ended> {
        // The sweep has saved and deleted the value in the meantime.
        if !self.tally.waiting.is_reading(&key) {
            return Ok(());
        }
        let page = result.map_err(|_| Ended::resync("cannot read a value that must be saved"))?;
        match page.kvs.first() {
            Some(entry) => {
                self.count_saved(&entry.value)?;
                self.tally.waiting.on_read(key, entry.value.clone());
            }
            None => self.tally.waiting.remove(&key),
        }
        Ok(())
    }

    /// Bounds the number of tracked waiting values. Each one counts as saved only when it is read.
    fn check_waiting(&self) -> Result<(), Ended> {
        match self.tally.waiting.len() as u64 {
            ..=SAVED_KEYS_MAX => Ok(()),
            keys => self.tally.check_saving(keys, 0, &self.tally.unapproved),
        }
    }

    /// Saves a surplus value, live or waiting, with the watched change that replaces it.
    pub(super) fn on_change(&mut self, change: &Change) -> Result<(), Ended> {
        if let Change::Put(KeyValue { key, .. }, _)
        | Change::Wait(KeyValue { key, .. }, _)
        | Change::LeavesScope(KeyValue { key, .. })
        | Change::Delete(key) = change
            && self.tally.waiting.is_surplus(key)
        {
            self.tally.waiting.schedule_read(key);
        }
        let (Change::Put(KeyValue { key, .. }, _) | Change::Delete(key)) = change else { return Ok(()) };
        let Some(value) = self.tally.take_surplus(key) else { return Ok(()) };
        self.count_saved(&value)?;
        self.tally.saves.insert(Bytes::copy_from_slice(key), value);
        Ok(())
    }

    /// Counts the deletion of a synchronized key, and refuses above the limit.
    pub(super) fn count_deletion(&mut self, key: &Bytes) -> Result<(), Ended> {
        if !self.policy.is_covered(key) {
            self.tally.unapproved.add_deletion(&self.policy.ctx.scope, key);
            self.check_losses()?;
        }
        Ok(())
    }

    fn check_losses(&self) -> Result<(), Ended> {
        // The copy and the later sweep each count the keys in scope. Use the larger count.
        let scope = self.stats.copied.0.max(self.tally.synchronized);
        self.policy.check_limit(&self.tally.unapproved, scope, false)
    }

    /// Notes a value to be saved in the transaction that overwrites it.
    fn save_with_write(&mut self, standby: &KeyValue) -> Result<(), Ended> {
        let value = Bytes::copy_from_slice(&standby.value);
        self.count_saved(&value)?;
        self.tally.saves.insert(Bytes::copy_from_slice(&standby.key), value);
        Ok(())
    }

    /// Counts a value that is about to be saved, and refuses when there are too many.
    pub(super) fn count_saved(&mut self, value: &Bytes) -> Result<(), Ended> {
        let bytes = value.len() as u64;
        self.tally.check_saving(1, bytes, &self.tally.unapproved)?;
        self.tally.saved = (self.tally.saved.0 + 1, self.tally.saved.1 + bytes);
        self.stats.saved += 1;
        Ok(())
    }
}

/// The operation that saves a value before it is removed.
pub(super) fn save_op(ctx: &Context, key: &Bytes, value: Bytes) -> Op {
    Op::Put { key: ctx.fence.keys.saved_entry(key), value, lease: 0 }
}
