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
use etcd_sync_core::scope::content::{self, CRDS, Kinds, NAMESPACES};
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

    /// Whether the object is a Namespace or CRD, which must be repaired before its contents.
    pub fn is_container(&self, scope: &Scope) -> bool {
        let relative = scope.split(&self.before.key).map(|(_, relative)| relative);
        relative.is_some_and(|name| name.starts_with(NAMESPACES.as_bytes()) || name.starts_with(CRDS.as_bytes()))
    }

    pub fn text(&self) -> String {
        format!("{}: {}", printable(&self.before.key), self.damage_kind)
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
mod tests {
    use common_text::UnixMs;
    use etcd_sync_core::etcd::kv::Revision;
    use etcd_sync_core::scope::ScopeConfig;

    use super::*;

    fn put(key: &str, revision: Revision) -> Event {
        let key = Bytes::from(key.to_owned());
        Event::Put(KeyValue { key, value: Bytes::new(), create_revision: 1, mod_revision: revision, lease: 0 })
    }

    fn delete(key: &str, revision: Revision) -> Event {
        Event::Delete { key: Bytes::from(key.to_owned()), revision }
    }

    #[test]
    fn first_foreign_change_is_tracked_until_a_synchronizer_writes_the_key() {
        let a = "/registry/configmaps/apps/a";
        let b = "/registry/configmaps/apps/b";
        let c = "/registry/configmaps/apps/c";
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let keys = StateKeys::new("default");
        let d = "/registry/configmaps/apps/d";
        let mut tracker = ChangeTracker::new(
            &scope,
            &keys,
            TrackerBaseline {
                ledger_revision: StandbyRevision(4),
                classified_until: StandbyRevision(4),
                damaged: [Bytes::from(a)].into(),
                ..TrackerBaseline::default()
            },
        );
        for event in [
            delete(a, 3),
            delete(d, 4),
            put(a, 6),
            put(b, 7),
            delete("/registry/leases/apps/a", 7),
            put("/etcd-sync/default/checkpoint", 8),
            put(b, 8),
            put("/etcd-sync/second/checkpoint", 9),
            put(c, 9),
        ] {
            tracker.on_event(&event);
        }
        tracker.finish_revision();
        assert_eq!(tracker.changed(), [(Bytes::from(a), StandbyRevision(3)), (Bytes::from(c), StandbyRevision(9))]);
        tracker.clear_changed();
        assert_eq!(tracker.changed(), []);
        tracker.on_event(&put(a, 10));
        tracker.on_event(&put(b, 11));
        tracker.finish_revision();
        // `a` keeps the revision of its first change. The synchronizer's write has reset `b`.
        assert_eq!(tracker.changed(), [(Bytes::from(a), StandbyRevision(3)), (Bytes::from(b), StandbyRevision(11))]);
        // Revision 4 is covered by the ledger, 8 is a synchronizer's, and 7 is another client's.
        assert_eq!([4, 8, 7].map(|created| tracker.may_be_copy(StandbyRevision(created))), [true, true, false]);
    }

    #[test]
    fn deleting_a_replacement_is_no_repair() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let keys = StateKeys::new("default");
        let key = "/registry/configmaps/apps/a";
        let checkpoint = "/etcd-sync/default/checkpoint";
        let baseline = TrackerBaseline { damaged: [Bytes::from(key)].into(), ..TrackerBaseline::default() };
        let mut tracker = ChangeTracker::new(&scope, &keys, baseline);
        let value = Damage::new(DamageKind::Deleted, UnixMs(1), 0).encode();
        let entry = keys.edited_entry(key.as_bytes());
        let record = Event::Put(KeyValue { key: entry, value, create_revision: 7, mod_revision: 7, lease: 0 });
        for event in [delete(key, 5), put(key, 6), record, delete(key, 7), put(checkpoint, 7)] {
            tracker.on_event(&event);
        }
        tracker.finish_revision();
        assert_eq!(
            (tracker.changed(), tracker.is_repaired(&key.into())),
            (vec![(key.into(), StandbyRevision(5))], false)
        );

        [put(key, 8), put(checkpoint, 8)].iter().for_each(|event| tracker.on_event(event));
        tracker.finish_revision();
        assert_eq!((tracker.changed(), tracker.is_repaired(&key.into())), (vec![], true));
    }

    #[test]
    fn repaired_key_needs_verification_if_checkpoint_advanced_since_its_deletion() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let keys = StateKeys::new("default");
        let Event::Put(before) = put("/registry/namespaces/apps", 3) else { unreachable!() };
        let checkpoint = Checkpoint { revision: PrimaryRevision(50), ..crate::fixture::checkpoint() };
        let gone =
            Damaged::classify(&scope, &Keyring::none(), before, None).unwrap().with_checkpoint(Some(&checkpoint));
        for (position, seen, expected) in [(50, 4, 0), (51, 4, 1), (51, 9, 0)] {
            let mut tracker = ChangeTracker::new(
                &scope,
                &keys,
                TrackerBaseline {
                    ledger_revision: StandbyRevision(seen),
                    position: PrimaryRevision(position),
                    ..TrackerBaseline::default()
                },
            );
            for op in repair_txn(&keys, scope.profiles(), &[&gone]).success {
                let Op::Put { key, value, lease } = op else { unreachable!() };
                tracker.on_event(&Event::Put(KeyValue { key, value, create_revision: 9, mod_revision: 9, lease }));
            }
            assert_eq!(tracker.unverified().len(), expected, "position {position}, seen {seen}");
        }
    }

    #[test]
    fn repair_of_a_replaced_object_removes_it_from_the_ledger_of_local_keys() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let keys = StateKeys::new("default");
        let Event::Put(before) = put("/registry/namespaces/apps", 3) else { unreachable!() };
        let removal = Op::Delete { key: keys.local_entry(&before.key) };
        let gone = Damaged::classify(&scope, &Keyring::none(), before, None).unwrap();
        let replaced = Damaged { damage_kind: DamageKind::Replaced, ..gone };
        assert!(repair_txn(&keys, scope.profiles(), &[&replaced]).success.contains(&removal));
    }

    #[test]
    fn repair_txn_is_guarded_by_role_and_revision() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let keys = StateKeys::new("default");
        let Event::Put(before) = put("/registry/namespaces/apps", 3) else { unreachable!() };
        let gone = Damaged::classify(&scope, &Keyring::none(), before.clone(), None).unwrap();
        assert_eq!(
            (gone.damage_kind, gone.current_revision, gone.is_container(&scope)),
            (DamageKind::Deleted, StandbyRevision::ZERO, true)
        );
        assert_eq!(Damaged::classify(&scope, &Keyring::none(), before.clone(), Some(&before)), None);
        let txn = repair_txn(&keys, scope.profiles(), &[&gone]);
        assert!(txn.compares.contains(&Compare::ModRevision { key: before.key, revision: 0 }));
        assert!(txn.compares.contains(&is_standby(&keys)) && txn.success.len() == 3);
        assert!(text(&[gone.clone(), gone], 1).contains("/registry/namespaces/apps: deleted\n  … and 1 more"));
    }
}
