//! A session's view of the standby: the checkpoint, and the keys that are not exact copies.

mod own;
mod replaced;
mod restored;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use bytes::Bytes;
use etcd_sync_core::link::commit_log::CommitLog;
use etcd_sync_core::link::own_revisions::OwnRevisions;
use etcd_sync_core::revision::StandbyRevision;

use self::own::OwnObjects;
use self::restored::Restored;
pub(super) use self::writes::wait;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::link::finished::Finished;
use etcd_sync_core::link::ledger::{Ledger, LedgerPatch};
use etcd_sync_core::link::provenance::{LOCAL_KEYS_MAX, Origin, OriginBounds};
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::link::too_large::TooLarge;
use etcd_sync_core::link::waiting::{WAITING_KEYS_MAX, Waiting, kind_of, volume_of};
use etcd_sync_core::object::{Header, Owner};
use etcd_sync_core::scope::content::Kinds;
use etcd_sync_core::scope::{Scope, content};

use super::context::Context;
use super::damage::RepairQueue;
use super::{Ended, SessionRefusal, Start};

/// The checkpoint, the ledgers and the waiting values.
#[derive(Debug)]
pub(super) struct StandbyState {
    /// The last committed checkpoint, and its stored value.
    pub(super) checkpoint: Checkpoint,
    pub(super) checkpoint_value: Option<Bytes>,
    /// Local keys.
    pub(super) ledger: Ledger,
    /// Synchronized keys that other writers have changed.
    pub(super) edited: Ledger,
    /// Edited keys that need a repair.
    pub(super) repairs: RepairQueue,
    pub(super) restored: Restored,
    /// Values that the standby refused in this session. Their entries in `edited` record the size.
    pub(super) too_large: BTreeMap<Bytes, TooLarge>,
    /// Jobs that the standby has run and removed.
    pub(super) finished: BTreeMap<Bytes, Finished>,
    /// Values that are stored below `waiting/` and are not live yet.
    pub(super) waiting: Waiting,
    /// Keys that wait only because their owners wait, or because the standby has finished them. Those of deferred owners
    /// are omitted, because they cannot become live.
    pub(super) waiting_dependents: BTreeSet<Bytes>,
    /// Keys to check again: waiting dependents whose owners may be live now, and objects that have joined a workload
    /// cluster.
    pub(super) dependents_to_recheck: BTreeSet<Bytes>,
    pub(super) origins: Origins,
    pub(super) own: OwnObjects,
    /// Changes of the list of filtered owners that are not stored yet.
    pub(super) unwritten_owners: LedgerPatch,
    /// Owners that are no longer filtered, and whose dependents are not queued yet.
    pub(super) unlisted_owners: BTreeSet<Bytes>,
    /// The listed owners that the primary has deleted, with the time of the deletion.
    pub(super) deleted_owners: BTreeMap<Bytes, u64>,
}

impl StandbyState {
    /// Builds the state, moving the lists of keys out of `start`.
    pub(super) fn new(scope: &Scope, start: &mut Start, checkpoint: Checkpoint) -> Self {
        let may_become_live = |key: &&Bytes| {
            kind_of(scope, key).is_none() && start.waiting.get(key).is_some_and(|entry| !entry.is_lasting)
        };
        let dependents: BTreeSet<Bytes> = start.waiting.keys().filter(may_become_live).cloned().collect();
        let mut ledger = Ledger::new(take(&mut start.local_keys));
        for claim in &start.own_claims {
            ledger.add(claim.clone(), StandbyRevision::ZERO, StandbyRevision::ZERO);
        }
        StandbyState {
            origins: Origins::new(start, &checkpoint),
            checkpoint,
            checkpoint_value: start.checkpoint.entry().map(|entry| entry.value.clone()),
            ledger,
            edited: Ledger::new(take(&mut start.edited_keys)),
            repairs: RepairQueue::default(),
            restored: Restored::default(),
            too_large: BTreeMap::new(),
            finished: take(&mut start.finished).into_iter().collect(),
            waiting: take(&mut start.waiting),
            // An owner may have become live while no session ran.
            dependents_to_recheck: dependents.clone(),
            waiting_dependents: dependents,
            unwritten_owners: LedgerPatch::new(),
            unlisted_owners: BTreeSet::new(),
            deleted_owners: BTreeMap::new(),
            own: OwnObjects::new(start),
        }
    }

    /// Whether all lists of keys are stored, so that the checkpoint may move.
    pub(super) fn are_lists_written(&self) -> bool {
        self.ledger.unwritten() + self.edited.unwritten() + self.unwritten_owners.len() == 0
    }

    /// Whether the standby has run and removed the Job with this UID.
    pub(super) fn is_finished(&self, key: &Bytes, uid: &str) -> bool {
        self.finished.get(key).is_some_and(|finished| finished.finished_uid == uid)
    }

    /// The sorted ranges that a walk reads. Large ranges that are out of scope are skipped, unless a value of an
    /// earlier scope waits there.
    pub(super) fn ranges(&self, scope: &Scope) -> Vec<KeyRange> {
        scope.scanned_ranges_with(|range| self.waiting.within(range).next().is_some())
    }

    /// Ends the session if the standby has too many local keys or waiting values.
    pub(super) fn check_limits(&self) -> Result<(), Ended> {
        if self.ledger.len() > LOCAL_KEYS_MAX {
            return Err(Ended::Refused(SessionRefusal::TooManyLocalKeys { limit: LOCAL_KEYS_MAX }));
        }
        if self.waiting.len() > WAITING_KEYS_MAX {
            return Err(Ended::Refused(SessionRefusal::TooManyWaiting { limit: WAITING_KEYS_MAX }));
        }
        Ok(())
    }

    /// Whether the live object under a key may have a different UID than the primary's.
    pub(super) fn may_have_other_object(&self, key: &Bytes) -> bool {
        self.ledger.contains(key) || self.repairs.is_suspected(key)
    }

    /// Cancels the repair of a key.
    pub(super) fn drop_damage(&mut self, key: &Bytes) {
        if self.repairs.remove(key).is_some() {
            self.edited.upsert_edited(key.clone(), StandbyRevision::ZERO);
        }
    }

    /// Waiting keys in `range` that are not in `primary`, with the create and mod revisions of their entries.
    pub(super) fn surplus_waiting(
        &self,
        range: &KeyRange,
        primary: &[KeyValue],
    ) -> Vec<(Bytes, StandbyRevision, StandbyRevision)> {
        let is_surplus = |key: &Bytes| primary.binary_search_by(|kv| kv.key.cmp(key)).is_err();
        let surplus = self.waiting.within(range).filter(|(key, _)| is_surplus(key));
        surplus.map(|(key, entry)| (key.clone(), entry.created, entry.changed)).collect()
    }

    /// Classifies a key on the standby as local or synchronized, by the ledger and its revisions.
    pub(super) fn origin(&self, kv: &KeyValue) -> Origin {
        self.origins.revision_bounds.origin(self.ledger.contains(&kv.key), kv)
    }

    /// Whether a live object is a synchronized copy: by its revisions, or because it is the same object as the
    /// primary's.
    pub(super) fn is_synchronized(&self, ctx: &Context, primary: Option<&KeyValue>, standby: &KeyValue) -> bool {
        if self.ledger.contains(&standby.key) {
            return false;
        }
        let uid = |kv: &KeyValue| content::header(&ctx.config.keyring, kv).map(|header| header.uid);
        let is_same = |primary: &KeyValue| {
            primary.value == standby.value || uid(primary).is_some_and(|primary| uid(standby) == Some(primary))
        };
        self.origin(standby) == Origin::Synchronized || primary.is_some_and(is_same)
    }

    /// Whether the claim names a volume, and the standby has a local volume with that name. A live claim would bind to
    /// the local volume, and the standby's driver would destroy that volume when the primary deletes the claim.
    pub(super) fn is_volume_taken(&self, scope: &Scope, claim: &Bytes, header: &Header) -> bool {
        let volume = volume_of(scope, claim, header).filter(|_| !scope.has_live_volumes());
        volume.is_some_and(|volume| self.ledger.contains(&volume) || self.origins.local_volumes.contains(&volume))
    }

    /// Whether all owners of an object wait, so that the standby's garbage collector would delete it. Always false
    /// during a copy: the copy writes the object live, and the object starts to wait after the collector has deleted
    /// it.
    pub(super) fn waits_with_owners(&self, scope: &Scope, kinds: &Kinds, key: &Bytes, header: &Header) -> bool {
        if self.checkpoint.phase != Phase::Streaming || header.owners.is_empty() {
            return false;
        }
        let waits = |owner: &Owner| {
            let candidates = kinds.keys_of(scope, owner, key);
            candidates.iter().any(|key| self.waiting.contains(key))
        };
        content::owners(header).iter().all(waits)
    }
}

/// The data that distinguishes the synchronizer's writes on the standby from those of other clients.
#[derive(Debug)]
pub(super) struct Origins {
    pub(super) revision_bounds: OriginBounds,
    /// Revisions written by this session that the ledger does not cover, and the known ones of earlier sessions.
    pub(super) own: OwnRevisions,
    /// The stored revisions of copies, for later sessions.
    pub(super) commit_log: CommitLog,
    /// Keys of unknown origin whose ledger entries are not written yet.
    pub(super) unknown: BTreeSet<Bytes>,
    /// Local volumes that predate the link and share their name with a volume of the primary. They may not be in the
    /// ledger yet.
    pub(super) local_volumes: BTreeSet<Bytes>,
}

impl Origins {
    fn new(start: &mut Start, checkpoint: &Checkpoint) -> Self {
        let Checkpoint { base, seen, .. } = *checkpoint;
        let bounds = OriginBounds { base, seen, last_write: start.last_write, session_start: start.standby_revision };
        let own = start.own_revisions(checkpoint);
        let mut commit_log = take(&mut start.commit_log);
        commit_log.forget_until(seen);
        Origins { revision_bounds: bounds, own, commit_log, unknown: BTreeSet::new(), local_volumes: BTreeSet::new() }
    }

    /// Whether another writer created the key during this copy: in place of a copied object, or with the name of a
    /// filtered one.
    pub(super) fn is_created_during_copy(&self, standby: &KeyValue) -> bool {
        let created = standby.create_revision;
        StandbyRevision(created) > self.revision_bounds.session_start
            && !self.own.contains(StandbyRevision(created))
            && !self.own.contains(StandbyRevision(standby.mod_revision))
    }

    /// Whether another writer changed the key during this copy, after it was written or compared.
    pub(super) fn is_edited_during_copy(&self, standby: &KeyValue) -> bool {
        StandbyRevision(standby.mod_revision) > self.revision_bounds.session_start
            && !self.own.contains(StandbyRevision(standby.mod_revision))
    }
}
