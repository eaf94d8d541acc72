//! Translates writes into etcd operations, and updates the state after they are applied. A key can have both a live and
//! a waiting value.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::finished::Finished;
use etcd_sync_core::link::foreign::Damage;
use etcd_sync_core::link::ledger::UNKNOWN_ORIGIN;
use etcd_sync_core::link::waiting::kind_of;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::Kinds;

use super::StandbyState;
use crate::batch::{LiveAction, Write};
use crate::context::Context;

/// The write for a waiting value, once the origin of the standby's keys is known.
pub(crate) fn wait(kv: KeyValue) -> Write {
    let live = LiveAction::DeleteIfApplied(PrimaryRevision(kv.create_revision));
    Write::Wait { key: kv.key, value: kv.value, live }
}

impl StandbyState {
    /// The write for an object that is no longer synchronized, if its value may be waiting.
    pub(crate) fn delete_waiting(&self, scope: &Scope, key: Bytes) -> Option<Write> {
        (kind_of(scope, &key).is_some() || self.waiting.contains(&key)).then_some(Write::DeleteWaiting { key })
    }

    /// The write that deletes exactly this etcd key: a live object (its waiting value stays), or a waiting entry.
    pub(crate) fn deletion(&self, ctx: &Context, key: Bytes) -> Write {
        match ctx.fence.keys.waiting_key(&key) {
            Some(key) => Write::DeleteWaiting { key },
            None if self.waiting.contains(&key) => Write::DeleteLive { key },
            None => Write::Delete { key },
        }
    }

    /// Upper bound on the number of operations that a write takes.
    pub(crate) fn ops_max(&self, write: &Write) -> usize {
        let deletion = |key| self.edited.put_ops(key) + usize::from(self.ledger.is_written(key));
        match write {
            Write::Put { key, .. } => {
                let is_damaged = self.repairs.has_stored_entry(key, &self.edited);
                self.ledger.put_ops(key) + usize::from(is_damaged) + usize::from(self.waiting.contains(key))
            }
            Write::Delete { key } => deletion(key) + usize::from(self.waiting.contains(key)),
            Write::DeleteLive { key } => deletion(key),
            Write::Wait { key, .. } => 1 + deletion(key),
            Write::DeleteWaiting { .. } => 1,
        }
    }

    /// The operations for a write, including those on the ledgers.
    pub(crate) fn ops(&self, ctx: &Context, write: &Write) -> impl Iterator<Item = Op> + use<> {
        let key = write.key();
        let put = |key: Bytes, value: &Bytes| Op::Put { key, value: value.clone(), lease: 0 };
        let entry = || ctx.fence.keys.waiting_entry(key);
        let live = self.changes_live(write).then(|| match write {
            Write::Put { value, .. } => put(key.clone(), value),
            _ => Op::Delete { key: key.clone() },
        });
        let waiting = match write {
            Write::Wait { value, .. } => Some(put(entry(), value)),
            Write::DeleteLive { .. } => None,
            _ => self.waiting.contains(key).then(|| Op::Delete { key: entry() }),
        };
        let records = if live.is_some() { self.entry_ops(ctx, write) } else { Vec::new() };
        records.into_iter().chain(live).chain(waiting)
    }

    /// Whether a write changes the live object under its key.
    pub(crate) fn changes_live(&self, write: &Write) -> bool {
        match write {
            Write::Put { .. } | Write::DeleteLive { .. } => true,
            // While a value waits for a key, the live object under that key is local.
            Write::Delete { key } => !self.waiting.contains(key) || self.finished.contains_key(key),
            Write::Wait { live: LiveAction::Delete, .. } => true,
            Write::Wait { key, live: LiveAction::DeleteIfApplied(_), .. } => {
                self.deletes_copy(write) && !self.ledger.contains(key)
            }
            Write::Wait { live: LiveAction::Keep, .. } | Write::DeleteWaiting { .. } => false,
        }
    }

    /// Whether a write deletes the live object under its key, unless the ledger lists that object as local.
    pub(crate) fn deletes_copy(&self, write: &Write) -> bool {
        match write {
            Write::Put { .. } => false,
            Write::Wait { key, live: LiveAction::DeleteIfApplied(revision), .. } => {
                *revision <= self.checkpoint.applied() && !self.waiting.contains(key)
            }
            _ => self.changes_live(write),
        }
    }

    /// The ledger operations for a write that changes a live object.
    fn entry_ops(&self, ctx: &Context, write: &Write) -> Vec<Op> {
        let key = write.key();
        let local = self.ledger.is_written(key).then(|| self.ledger_op(ctx, key, false));
        match write {
            Write::Put { .. } => {
                let entry = || ctx.fence.keys.edited_entry(key);
                let damage = self.repairs.has_stored_entry(key, &self.edited).then(|| {
                    if self.repairs.stays_edited(key) {
                        Op::Put { key: entry(), value: Bytes::new(), lease: 0 }
                    } else {
                        Op::Delete { key: entry() }
                    }
                });
                local.into_iter().chain(damage).collect()
            }
            // A deletion also removes the edited entry, because a later key of that name is a new object.
            _ => {
                local.into_iter().chain(self.edited.is_written(key).then(|| self.edited_op(ctx, key, false))).collect()
            }
        }
    }

    /// The operation that adds a key to the ledger of local keys, or removes it.
    pub(crate) fn ledger_op(&self, ctx: &Context, key: &Bytes, local: bool) -> Op {
        let value = if self.origins.unknown.contains(key) { UNKNOWN_ORIGIN } else { Bytes::new() };
        let key = ctx.fence.keys.local_entry(key);
        if local { Op::Put { key, value, lease: 0 } } else { Op::Delete { key } }
    }

    /// The operation that adds a synchronized key to the ledger of edited keys, or removes it.
    pub(crate) fn edited_op(&self, ctx: &Context, key: &Bytes, edited: bool) -> Op {
        let entry = ctx.fence.keys.edited_entry(key);
        if !edited {
            return Op::Delete { key: entry };
        }
        let damage = self.repairs.damage(key).map(Damage::encode);
        let finished = || self.finished.get(key).map(Finished::encode);
        let too_large = || self.too_large.get(key).map(|one| one.encode());
        let value = damage.or_else(finished).or_else(too_large).unwrap_or_default();
        Op::Put { key: entry, value, lease: 0 }
    }

    /// Updates the state for a transaction that was applied at revision `written_at` of the standby.
    pub(crate) fn on_applied(&mut self, ctx: &Context, kinds: &Kinds, writes: &[Write], written_at: StandbyRevision) {
        for write in writes {
            if self.changes_live(write) {
                // The key is no longer local. The same transaction deleted its ledger entry.
                self.ledger.overwrite(write.key(), written_at);
                self.restored.untrack(write.key(), written_at);
                self.too_large.remove(write.key());
                self.finished.remove(write.key());
                if !matches!(write, Write::Put { .. }) {
                    self.edited.overwrite(write.key(), written_at);
                    self.repairs.remove(write.key());
                }
            }
            self.update_waiting(ctx, kinds, write, written_at);
        }
    }

    /// Updates the waiting values for an applied write.
    fn update_waiting(&mut self, ctx: &Context, kinds: &Kinds, write: &Write, written_at: StandbyRevision) {
        match write {
            Write::Wait { key, value, .. } => {
                self.waiting.put(key, value, written_at);
                self.restored.mark_stale(key);
                if self.waiting.examine(&ctx.scope, kinds, &ctx.config.keyring, key, value) {
                    self.waiting_dependents.remove(key);
                } else {
                    self.waiting_dependents.insert(Bytes::copy_from_slice(key));
                    // The owner may have become live since the value was classified.
                    self.dependents_to_recheck.insert(Bytes::copy_from_slice(key));
                }
                // Any remaining live object is local, and needs no repair.
                if self.repairs.remove(key).is_some() {
                    self.edited.remove(key.clone(), written_at);
                }
            }
            Write::Put { key, .. } | Write::Delete { key } | Write::DeleteWaiting { key } => {
                let may_own = || self.waiting.contains(key) || kind_of(&ctx.scope, key).is_some();
                if matches!(write, Write::Put { .. }) && !self.waiting_dependents.is_empty() && may_own() {
                    let owned = self.waiting_dependents.iter().filter(|key| !self.finished.contains_key(*key));
                    self.dependents_to_recheck.extend(owned.cloned());
                }
                self.waiting.remove(key);
                self.waiting_dependents.remove(key);
            }
            Write::DeleteLive { .. } => {}
        }
    }
}
