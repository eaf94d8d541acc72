//! Finds other clients' changes to synchronized keys in the standby's etcd history. While the primary is down, that
//! history is the only way to detect them.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use bytes::Bytes;
use common_text::count;
use etcd_sync_core::etcd::kv::{Event, KeyValue, printable};
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::{is_standby, mark};
use etcd_sync_core::link::finished::Finished;
use etcd_sync_core::link::foreign::{self, Damage, DamageKind, Recreated};
use etcd_sync_core::link::reverted::save_ops;
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::profiles::Profiles;
use etcd_sync_core::scope::{Decision, Scope};
use serde::Serialize;

/// Tracks the first revision at which another client changed each key. When a synchronizer writes a key, the key counts
/// as unchanged again.
#[derive(Clone, Debug)]
pub struct ChangeTracker<'a> {
    scope: &'a Scope,
    keys: &'a StateKeys,
    revision_keys: Vec<Bytes>,
    /// The keys that the current revision records as damaged.
    revision_damaged: HashSet<Bytes>,
    is_own_revision: bool,
    revision: StandbyRevision,
    touched: BTreeMap<Bytes, StandbyRevision>,
    /// The keys changed since [`ChangeTracker::clear_changed`].
    changed: BTreeSet<Bytes>,
    /// Revisions that synchronizers wrote.
    written: BTreeSet<StandbyRevision>,
    /// The keys on record as damaged whose last change was a repair.
    repaired: BTreeSet<Bytes>,
    unverified: BTreeSet<Bytes>,
    has_gap: bool,
    baseline: TrackerBaseline,
}

/// The recorded state from which tracking starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrackerBaseline {
    /// The ledger of local keys is complete up to this revision.
    pub ledger_revision: StandbyRevision,
    /// The revision up to which other clients' changes were already examined. Those that need repair are in `damaged`.
    pub classified_until: StandbyRevision,
    /// The standby's revision at which the checkpoint was written.
    pub last_commit: StandbyRevision,
    /// Keys on record as damaged.
    pub damaged: HashSet<Bytes>,
    /// The primary's revision in the checkpoint.
    pub position: PrimaryRevision,
}

impl<'a> ChangeTracker<'a> {
    pub fn new(scope: &'a Scope, keys: &'a StateKeys, baseline: TrackerBaseline) -> ChangeTracker<'a> {
        ChangeTracker {
            scope,
            keys,
            revision_keys: Vec::new(),
            revision_damaged: HashSet::new(),
            is_own_revision: false,
            revision: StandbyRevision::ZERO,
            touched: BTreeMap::new(),
            changed: BTreeSet::new(),
            written: BTreeSet::new(),
            repaired: BTreeSet::new(),
            unverified: BTreeSet::new(),
            has_gap: false,
            baseline,
        }
    }

    pub fn baseline(&self) -> &TrackerBaseline {
        &self.baseline
    }

    /// Adds the first unrepaired change of a damaged key. Call it before the first event.
    pub fn add_earlier_change(&mut self, key: &Bytes, revision: StandbyRevision) {
        self.changed.insert(key.clone());
        self.touched.insert(key.clone(), revision);
    }

    /// Notes that a key on record as damaged is repaired. Call it before the first event.
    pub fn add_earlier_repair(&mut self, key: &Bytes) {
        self.repaired.insert(key.clone());
    }

    /// Notes a change that cannot be classified, because the value before it is compacted.
    pub fn add_gap(&mut self) {
        self.has_gap = true;
    }

    pub fn has_gap(&self) -> bool {
        self.has_gap
    }

    /// Applies the next event. Events must arrive in revision order.
    pub fn on_event(&mut self, event: &Event) {
        if StandbyRevision(event.revision()) != self.revision {
            self.finish_revision();
            self.revision = StandbyRevision(event.revision());
        }
        let in_scope = match event {
            Event::Put(kv) => self.scope.decide_kv(kv) == Decision::InScope,
            Event::Delete { key, .. } => self.scope.in_scope(key),
        };
        self.is_own_revision |= self.keys.marks_own_revision(event.key());
        if in_scope {
            self.revision_keys.push(event.key().clone());
        }
        if let Event::Put(entry) = event
            && let Some(key) = self.keys.edited_key(&entry.key)
        {
            if Damage::decode(&entry.value).is_some() {
                self.revision_damaged.insert(key);
            } else if StandbyRevision(entry.mod_revision) > self.baseline.ledger_revision
                && Recreated::decode(&entry.value).is_some_and(|one| one.existed_at != self.baseline.position)
            {
                self.unverified.insert(Bytes::copy_from_slice(&key));
            }
        }
    }

    /// Processes the keys of the current revision, after its last event.
    pub fn finish_revision(&mut self) {
        if self.is_own_revision {
            self.written.insert(self.revision);
        }
        let still_damaged = std::mem::take(&mut self.revision_damaged);
        for key in self.revision_keys.drain(..) {
            // The leader has deleted another client's object, and has not written the primary's yet.
            if still_damaged.contains(&key) {
                self.repaired.remove(&key);
                continue;
            }
            if self.is_own_revision && self.baseline.damaged.contains(&key) {
                self.repaired.insert(key.clone());
            } else {
                self.repaired.remove(&key);
            }
            if self.is_own_revision {
                self.touched.remove(&key);
                self.changed.remove(&key);
            } else if self.revision > self.baseline.classified_until || self.baseline.damaged.contains(&key) {
                self.changed.insert(key.clone());
                self.touched.entry(key).or_insert(self.revision);
            }
        }
        self.is_own_revision = false;
    }

    /// The keys that other clients changed since [`ChangeTracker::clear_changed`], each with the revision of its first unrepaired
    /// change.
    pub fn changed(&self) -> Vec<(Bytes, StandbyRevision)> {
        let touched = self.changed.iter().filter_map(|key| self.touched.get_key_value(key));
        touched.map(|(key, at)| (key.clone(), *at)).collect()
    }

    /// Whether a key that is recorded as damaged has been repaired since. The record can be outdated, because only a
    /// replication session removes keys from it.
    pub fn is_repaired(&self, key: &Bytes) -> bool {
        self.repaired.contains(key)
    }

    /// The keys that repair recreated although the primary may have deleted them, and that no session has recorded yet.
    pub fn unverified(&self) -> &BTreeSet<Bytes> {
        &self.unverified
    }

    pub fn clear_changed(&mut self) {
        self.changed.clear();
    }

    /// Whether another client has changed the key since it was last in sync.
    pub fn is_touched(&self, key: &Bytes) -> bool {
        self.touched.contains_key(key)
    }

    /// The revision of a key's first unrepaired change.
    pub fn first_change(&self, key: &Bytes) -> Option<StandbyRevision> {
        self.touched.get(key).copied()
    }

    /// Marks a key's changes as harmless, so that the next change is compared with its current value.
    pub fn forget(&mut self, key: &Bytes) {
        self.touched.remove(key);
    }

    /// Whether an object created at this revision may be a synchronized copy. This is always true up to the ledger's
    /// revision, so the caller must also check the ledger of local keys. If the history of the creation is compacted,
    /// the caller must check the ledger of edited keys.
    pub fn may_be_copy(&self, created: StandbyRevision) -> bool {
        let TrackerBaseline { ledger_revision, classified_until, last_commit, .. } = self.baseline;
        // The last commits are newer than the ledger, and their events may be among those that are not read again.
        created <= ledger_revision.max(last_commit.min(classified_until)) || self.written.contains(&created)
    }
}

/// A synchronized key that another client has changed or deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damaged {
    /// The value before the change.
    pub before: KeyValue,
    pub damage_kind: DamageKind,
    /// The key's current mod revision, or 0 if it is absent.
    pub current_revision: StandbyRevision,
    /// The value that a repair would destroy. A deleted or marked object has none.
    pub edit: Option<Bytes>,
    /// Set for a Job that the standby has finished. It waits for the promotion, because a repair would run it again.
    pub finished: Option<Finished>,
    /// A revision of the primary that had the object, or 0 if none is known.
    pub existed_at: PrimaryRevision,
}

impl Damaged {
    /// Classifies a change. Returns `None` if it needs no repair.
    pub fn classify(scope: &Scope, keyring: &Keyring, before: KeyValue, now: Option<&KeyValue>) -> Option<Damaged> {
        let touch = foreign::classify_damage(scope, keyring, &before.key, &before.value, now.map(|kv| &kv.value))?;
        // No repair is needed if the primary was also deleting the object.
        if now.is_none() && foreign::header(keyring, &before.key, &before.value).is_some_and(|header| header.deleting) {
            return None;
        }
        let is_synchronized = !content::is_filtered(scope, &Kinds::for_copies(), keyring, &before);
        let finished = || Finished::of(scope, keyring, &before.key, &before.value);
        let finished = if now.is_none() { finished() } else { None };
        let edit = now.filter(|_| touch != DamageKind::Marked).map(|kv| kv.value.clone());
        is_synchronized.then(|| Damaged {
            before,
            damage_kind: touch,
            current_revision: now.map_or(StandbyRevision::ZERO, |kv| StandbyRevision(kv.mod_revision)),
            edit,
            finished,
            existed_at: PrimaryRevision::ZERO,
        })
    }

    /// Sets `existed_at` from the checkpoint that preceded the change.
    #[must_use]
    pub fn with_checkpoint(self, checkpoint: Option<&Checkpoint>) -> Damaged {
        let streaming = checkpoint.filter(|checkpoint| checkpoint.phase == Phase::Streaming);
        Damaged { existed_at: streaming.map_or(PrimaryRevision::ZERO, Checkpoint::applied), ..self }
    }

    /// Whether the object was deleted, replaced or marked for deletion.
    pub fn is_lost(&self) -> bool {
        self.damage_kind != DamageKind::Edited
    }

    /// The key in printable form.
    pub fn name(&self) -> String {
        printable(&self.before.key)
    }

    pub fn text(&self) -> String {
        format!("{}: {}", self.name(), self.damage_kind)
    }
}

/// The result of a scan for damaged keys.
pub struct DamageScan {
    /// In key order.
    pub damaged: Vec<Damaged>,
    /// False if unexamined history was compacted, so that more keys may be damaged.
    pub is_complete: bool,
}

impl DamageScan {
    /// The result of a scan that failed.
    pub const UNKNOWN: DamageScan = DamageScan { damaged: Vec::new(), is_complete: false };

    /// The keys that were deleted, replaced or marked for deletion, in printable form.
    pub fn lost_keys(&self) -> HashSet<String> {
        self.damaged.iter().filter(|one| one.is_lost()).map(Damaged::name).collect()
    }
}

/// Lists at most `limit` damaged keys.
pub fn text(damaged: &[Damaged], limit: usize) -> String {
    let mut text =
        format!("Changed on this standby by other clients, and not repaired: {}\n", count(damaged.len() as u64, "key"));
    damaged.iter().take(limit).for_each(|one| text += &format!("  {}\n", one.text()));
    if damaged.len() > limit {
        text += &format!("  … and {} more\n", damaged.len() - limit);
    }
    text
}

pub fn json(damaged: &[Damaged]) -> Vec<DamagedJson<'_>> {
    damaged.iter().map(|one| DamagedJson { key: printable(&one.before.key), touch: one.damage_kind.name() }).collect()
}

/// Builds the transaction that repairs keys and saves each [`Damaged::edit`]. It applies only on a standby, and only if
/// the keys are unchanged.
///
/// It writes the synchronizer's mark and adds the keys to the ledger of edited keys, so that they are still recognized
/// as copies after a compaction. It also removes the entry of a local object that it overwrites, because a resync would
/// otherwise keep the copy as local.
pub fn repair_txn(keys: &StateKeys, profiles: &Profiles, damaged: &[&Damaged]) -> Txn {
    let save = |one: &&Damaged| Some(save_ops(keys, profiles, &one.before.key, one.edit.clone()?, &one.before.value));
    let unchanged =
        |one: &&Damaged| Compare::ModRevision { key: one.before.key.clone(), revision: one.current_revision.get() };
    let put = |one: &&Damaged| {
        let Damaged { before: KeyValue { key, value, .. }, damage_kind: touch, finished, existed_at, .. } = one;
        let (place, entry) = match (finished, touch) {
            (Some(finished), _) => (keys.waiting_entry(key), finished.encode()),
            (None, DamageKind::Deleted | DamageKind::Replaced) => {
                (key.clone(), Recreated { existed_at: *existed_at }.encode())
            }
            (None, DamageKind::Marked | DamageKind::Edited) => (key.clone(), Bytes::new()),
        };
        [(place, value.clone()), (keys.edited_entry(key), entry)].map(|(key, value)| Op::Put { key, value, lease: 0 })
    };
    let compares = std::iter::once(is_standby(keys)).chain(damaged.iter().map(unchanged)).collect();
    let saves = damaged.iter().filter_map(save).flatten();
    let replaced = damaged.iter().filter(|one| one.damage_kind == DamageKind::Replaced);
    let unlisted = replaced.map(|one| Op::Delete { key: keys.local_entry(&one.before.key) });
    let success = damaged.iter().flat_map(put).chain(saves).chain(unlisted).chain([mark(keys)]).collect();
    Txn { compares, success, failure: vec![] }
}

/// A damaged key in a JSON document.
#[derive(Serialize)]
pub struct DamagedJson<'a> {
    key: String,
    touch: &'a str,
}

#[cfg(test)]
mod tests;
