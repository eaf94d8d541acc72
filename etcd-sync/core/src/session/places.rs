//! The two places of a key on the standby, live and waiting: the operations that a write of the primary takes there.

use bytes::Bytes;

use super::foreign::Healing;
use super::shared::Shared;
use crate::etcd::kv::{KeyRange, KeyValue, Revision};
use crate::etcd::request::Op;
use crate::link::ledger::Ledger;
use crate::link::provenance::Origin;
use crate::link::state::Phase;
use crate::link::waiting::{Waiting, kind_of, may_wait, volume_of};
use crate::object::{Header, Owner};
use crate::scope::content;
use crate::session::batch::{Live, Write};

/// The records that a write may change beside its key.
pub(super) struct Places<'a> {
    pub(super) ledger: &'a Ledger,
    pub(super) edited: &'a Ledger,
    pub(super) healing: &'a Healing,
    pub(super) waiting: &'a Waiting,
}

impl Places<'_> {
    /// Operations that a write takes, at most.
    pub(super) fn ops_most(&self, write: &Write) -> usize {
        let deletion = |key| self.edited.put_ops(key) + usize::from(self.ledger.is_written(key));
        match write {
            Write::Put { key, .. } => {
                let is_damaged = self.healing.is_on_record(key, self.edited);
                self.ledger.put_ops(key) + usize::from(is_damaged) + usize::from(self.waiting.holds(key))
            }
            Write::Delete { key } => deletion(key) + usize::from(self.waiting.holds(key)),
            Write::Clear { key } => deletion(key),
            Write::Wait { key, .. } => 1 + deletion(key),
            Write::Forget { .. } => 1,
        }
    }
}

/// The write for a value of the primary that waits, on a link that knows whose the standby's keys are.
pub(super) fn wait(kv: KeyValue) -> Write {
    let live = Live::OursSince(kv.create_revision);
    Write::Wait { key: kv.key, value: kv.value, live }
}

impl Shared {
    /// The write for an object that is not synchronized any more, if it may have waited.
    pub(super) fn forget(&self, key: Bytes) -> Option<Write> {
        (kind_of(&self.ctx.scope, &key).is_some() || self.waiting.holds(&key)).then_some(Write::Forget { key })
    }

    /// Whether the standby has a volume of its own under the name of the one that the claim is bound to. Live, the claim would be bound to that, and
    /// the standby's driver would destroy it when the primary deletes the claim.
    pub(super) fn is_volume_taken(&self, claim: &Bytes, header: &Header) -> bool {
        let volume = volume_of(&self.ctx.scope, claim, header).filter(|_| !self.ctx.scope.has_live_volumes());
        volume.is_some_and(|volume| self.ledger.holds(&volume) || self.own_volumes.contains(&volume))
    }

    /// Whether all owners of an object wait: live, it would be deleted by the standby's garbage collector. Only while streaming: a copy writes
    /// it, and when the collector has deleted it, it waits too.
    pub(super) fn waits_with_owners(&self, key: &Bytes, header: &Header) -> bool {
        let may_wait = |owner: &Owner| may_wait(&owner.kind) || !self.belongings.is_empty();
        if self.checkpoint.phase != Phase::Streaming || !header.owners.iter().any(may_wait) {
            return false;
        }
        let waits = |owner: &Owner| {
            let candidates = self.kinds.keys_of(&self.ctx.scope, owner, key);
            candidates.iter().any(|key| self.waiting.holds(key))
        };
        content::owners(header).iter().all(waits)
    }

    /// See [`Places::ops_most`].
    pub(super) fn ops_most(&self, write: &Write) -> usize {
        let Shared { ledger, edited, healing, waiting, .. } = self;
        Places { ledger, edited, healing, waiting }.ops_most(write)
    }

    /// The operations that make a write, with those on the records of keys.
    pub(super) fn ops(&self, write: &Write) -> impl Iterator<Item = Op> + use<> {
        let key = write.key();
        let put = |key: Bytes, value: &Bytes| Op::Put { key, value: value.clone(), lease: 0 };
        let entry = || self.ctx.fence.keys.waiting_entry(key);
        let live = self.changes_live(write).then(|| match write {
            Write::Put { value, .. } => put(key.clone(), value),
            _ => Op::Delete { key: key.clone() },
        });
        let waiting = match write {
            Write::Wait { value, .. } => Some(put(entry(), value)),
            Write::Clear { .. } => None,
            _ => self.waiting.holds(key).then(|| Op::Delete { key: entry() }),
        };
        let records = if live.is_some() { self.entry_ops(write) } else { Vec::new() };
        records.into_iter().chain(live).chain(waiting)
    }

    /// Whether a write changes what is live under its key.
    pub(super) fn changes_live(&self, write: &Write) -> bool {
        match write {
            Write::Put { .. } | Write::Clear { .. } => true,
            // While something waits for it, what is live there is the standby's own.
            Write::Delete { key } => !self.waiting.holds(key) || self.finished.contains_key(key),
            Write::Wait { live: Live::Goes, .. } => true,
            Write::Wait { key, live: Live::OursSince(revision), .. } => {
                *revision <= self.checkpoint.applied() && !self.waiting.holds(key) && !self.ledger.holds(key)
            }
            Write::Wait { live: Live::Stays, .. } | Write::Forget { .. } => false,
        }
    }

    /// A write was applied at a revision of the standby: what waits since.
    pub(super) fn count_waiting(&mut self, write: &Write, written_at: Revision) {
        match write {
            Write::Wait { key, value, .. } => {
                self.waiting.put(key, value, written_at);
                if kind_of(&self.ctx.scope, key).is_none() {
                    self.belongings.insert(Bytes::copy_from_slice(key));
                    // Its owner may have been released since it was judged.
                    self.released.insert(Bytes::copy_from_slice(key));
                }
                // What may be left under the key is the standby's own: nothing is put back there.
                if self.healing.remove(key).is_some() {
                    self.edited.remove(key.clone(), written_at);
                }
            }
            Write::Put { key, .. } | Write::Delete { key } | Write::Forget { key } => {
                let may_own = self.waiting.holds(key) || kind_of(&self.ctx.scope, key).is_some();
                if matches!(write, Write::Put { .. }) && may_own {
                    let owned = self.belongings.iter().filter(|key| !self.finished.contains_key(*key));
                    self.released.extend(owned.cloned());
                }
                self.waiting.remove(key);
                self.belongings.remove(key);
            }
            Write::Clear { .. } => {}
        }
    }

    /// The write that deletes what is under a key itself: a live object, whatever waits for it, or an entry of the waiting.
    pub(super) fn deletion(&self, key: Bytes) -> Write {
        match self.ctx.fence.keys.waiting_key(&key) {
            Some(key) => Write::Forget { key },
            None if self.waiting.holds(&key) => Write::Clear { key },
            None => Write::Delete { key },
        }
    }

    /// The key that an entry of the waiting stands for; every other key stands for itself.
    pub(super) fn object_key(&self, key: &Bytes) -> Bytes {
        self.ctx.fence.keys.waiting_key(key).unwrap_or_else(|| key.clone())
    }

    /// What waits in a range for keys that the primary does not have: the key, and when its entry was created and changed. `primary`
    /// is all that it has there.
    pub(super) fn surplus_waiting(&self, range: &KeyRange, primary: &[KeyValue]) -> Vec<(Bytes, Revision, Revision)> {
        let is_surplus = |key: &Bytes| primary.binary_search_by(|kv| kv.key.cmp(key)).is_err();
        let surplus = self.waiting.within(range).filter(|(key, _)| is_surplus(key));
        surplus.map(|(key, entry)| (key.clone(), entry.created, entry.changed)).collect()
    }

    /// Whether what the standby has live under the key of a waiting value is a mirrored copy: by the record, or because it is the
    /// same object.
    pub(super) fn is_mirrored(&self, primary: Option<&KeyValue>, standby: &KeyValue) -> bool {
        let KeyValue { key, create_revision, mod_revision, .. } = standby;
        if self.ledger.holds(key) {
            return false;
        }
        let uid = |kv: &KeyValue| content::header(&self.ctx.config.keyring, kv).map(|header| header.uid);
        let is_same = |primary: &KeyValue| {
            primary.value == standby.value || uid(primary).is_some_and(|primary| uid(standby) == Some(primary))
        };
        self.moments.origin(false, *create_revision, *mod_revision) == Origin::Mirrored || primary.is_some_and(is_same)
    }
}
