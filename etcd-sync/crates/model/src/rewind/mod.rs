//! Plans the rewind of a standby to an earlier revision of the primary, for `failover --to`.

mod kept;

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::drift::Drift;
use etcd_sync_core::link::foreign::classify_damage;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_undo_log::{EarlierValue, Version};

use crate::recovery::object;

/// The standby's present values of a key.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    pub live: Option<KeyValue>,
    /// The waiting value, under the object's key.
    pub waiting: Option<KeyValue>,
    /// The live object belongs to the standby.
    pub is_local: bool,
}

/// One key that the rewind writes or deletes.
#[derive(Clone, Debug)]
pub struct Change {
    pub key: Bytes,
    /// `None` if the key is deleted.
    pub wanted: Option<Version>,
    pub stored: Stored,
}

/// The inputs of a plan.
pub struct RewindInput<'a> {
    pub scope: &'a Scope,
    pub keyring: &'a Keyring,
    /// Each key's earlier value, and its present ones.
    pub keys: Vec<(Bytes, EarlierValue, Stored)>,
    /// The operator has approved the deletion of up to this many objects that stand for real resources.
    pub destroyed_max: u64,
}

#[derive(Clone, Debug, Default)]
pub struct RewindPlan {
    pub changes: Vec<Change>,
    /// Newer objects whose deletion destroys a real resource.
    pub real: Vec<Bytes>,
    /// The objects that stay as they are: those in `real` unless their deletion is approved, and the ones that they need.
    pub kept: Vec<Bytes>,
    /// Deleted objects that return although their real resources may be gone.
    pub revived: Vec<Bytes>,
    /// Keys whose earlier value is not known for certain.
    pub uncertain: Vec<Bytes>,
    /// Namespaces and CRDs that were already being deleted at the target.
    pub terminating: Vec<Bytes>,
    /// The objects without a copy that the garbage collector deletes after the changes.
    pub dependents: Vec<KeyValue>,
    /// A kept object that cannot be decrypted. Its owners are not known, so the changes could delete them.
    pub undecryptable: Option<Bytes>,
}

impl RewindPlan {
    pub fn new(facts: RewindInput<'_>) -> RewindPlan {
        let RewindInput { scope, keyring, keys, destroyed_max } = facts;
        let mut plan = RewindPlan::default();
        for (key, earlier, stored) in keys {
            plan.uncertain.extend(earlier.is_uncertain.then(|| key.clone()));
            let change = Change { key, wanted: earlier.version, stored };
            let is_needed = match &change.wanted {
                // The primary may have had the key, so its deletion would be a guess.
                None if earlier.is_uncertain => false,
                // The ledger lags, so the first changes of a local object can be in the log.
                _ if earlier.is_displaced && change.stored.is_local && !change.replaces_object(scope, keyring) => false,
                _ if earlier.is_displaced => change.is_damage(scope, keyring),
                _ => change.is_needed(),
            };
            plan.changes.extend(is_needed.then_some(change));
        }
        kept::apply(&mut plan, scope, keyring, destroyed_max);
        let is_terminating = |change: &&Change| {
            let header = || object::header(scope, keyring, &change.key, &change.wanted.as_ref()?.value);
            object::is_container(scope, &change.key) && header().is_some_and(|header| header.deleting)
        };
        plan.terminating = plan.changes.iter().filter(is_terminating).map(|change| change.key.clone()).collect();
        plan
    }

    /// The values that the rewind removes. A value that differs only in its status is not among them.
    pub fn removed<'a>(&'a self, scope: &'a Scope, keyring: &'a Keyring) -> impl Iterator<Item = &'a KeyValue> {
        self.changes.iter().filter_map(move |change| {
            let present = change.replaced()?;
            let Some(wanted) = &change.wanted else { return Some(present) };
            let drift = || Drift::between(scope, keyring, &change.key, &wanted.value, &present.value);
            (wanted.value != present.value && drift() != Drift::Status).then_some(present)
        })
    }

    /// The keys whose live objects the rewind deletes, makes wait, or replaces with another object.
    pub fn removed_objects(&self, scope: &Scope, keyring: &Keyring) -> HashSet<Bytes> {
        let is_removed = |change: &&Change| {
            let is_deleted = !change.writes_live() && change.stored.waiting.is_none() && change.stored.copy().is_some();
            is_deleted || change.replaces_object(scope, keyring)
        };
        self.changes.iter().filter(is_removed).map(|change| change.key.clone()).collect()
    }

    /// The keys, escaped for display, that have a value after the rewind or must not have one.
    pub fn settled_keys(earlier: &BTreeMap<Bytes, EarlierValue>, plan: &RewindPlan) -> HashSet<String> {
        let known = earlier.iter().filter(|(_, value)| !value.is_displaced && !value.is_uncertain).map(|(key, _)| key);
        let kept: HashSet<&Bytes> = plan.kept.iter().collect();
        known
            .chain(plan.changes.iter().map(|change| &change.key))
            .filter(|key| !kept.contains(key))
            .map(|key| printable(key))
            .collect()
    }
}

impl Stored {
    /// The value that came from the primary. While a value waits, the live object is local.
    pub fn copy(&self) -> Option<&KeyValue> {
        self.waiting.as_ref().or(self.live.as_ref().filter(|_| !self.is_local))
    }
}

impl Change {
    /// The wanted value under its key, if there is one.
    pub fn wanted_value(&self) -> Option<KeyValue> {
        self.wanted.as_ref().map(|wanted| object::key_value(&self.key, &wanted.value))
    }

    /// The value to save: the primary's, or else the local object. Only one value of a key can be saved.
    fn replaced(&self) -> Option<&KeyValue> {
        self.stored.copy().or(self.replaced_local())
    }

    /// The local object that gives way, because the primary had an object of its name.
    pub fn replaced_local(&self) -> Option<&KeyValue> {
        let is_local = self.stored.is_local || self.stored.waiting.is_some();
        self.stored.live.as_ref().filter(|_| is_local && self.writes_live())
    }

    /// Whether the live object has another UID, and must be deleted in an earlier transaction. Watchers would otherwise see
    /// an update, and the garbage collector would keep the old UID.
    pub fn replaces_object(&self, scope: &Scope, keyring: &Keyring) -> bool {
        let uid = |value: &Bytes| object::header(scope, keyring, &self.key, value).map(|header| header.uid);
        let values = self.wanted.as_ref().zip(self.stored.live.as_ref()).filter(|_| self.writes_live());
        values
            .and_then(|(wanted, live)| uid(&wanted.value).zip(uid(&live.value)))
            .is_some_and(|(wanted, live)| wanted != live)
    }

    /// Whether the standby's controllers may delete or create objects because they see this change before the others. An edit
    /// that keeps the object's identity and owners cannot start a cascade.
    pub fn involves_controllers(&self, scope: &Scope, keyring: &Keyring) -> bool {
        let header = |value: Option<&Bytes>| object::header(scope, keyring, &self.key, value?);
        let wanted = header(self.wanted.as_ref().map(|wanted| &wanted.value));
        let is_related = object::is_container(scope, &self.key)
            || content::may_own(scope, &self.key)
            || object::owner_uids(wanted.as_ref()).next().is_some();
        let is_edit = || {
            let live = header(self.stored.live.as_ref().filter(|_| self.writes_live()).map(|live| &live.value));
            wanted.as_ref().zip(live).is_some_and(|(wanted, live)| {
                wanted.uid == live.uid
                    && !(wanted.deleting || live.deleting)
                    && object::have_same_owners(Some(wanted), Some(&live))
            })
        };
        is_related && !is_edit()
    }

    pub fn ops(&self, keys: &StateKeys) -> impl Iterator<Item = Op> {
        let live_key = self.key.clone();
        let waiting_key = keys.waiting_entry(&self.key);
        let put = |key, wanted: &Version| Op::Put { key, value: wanted.value.clone(), lease: 0 };
        let has_live_copy = self.stored.waiting.is_none() && self.stored.copy().is_some();
        let live = match &self.wanted {
            Some(wanted) if !wanted.is_waiting => Some(put(live_key, wanted)),
            _ => has_live_copy.then_some(Op::Delete { key: live_key }),
        };
        let waiting = match &self.wanted {
            Some(wanted) if wanted.is_waiting => Some(put(waiting_key, wanted)),
            _ => self.stored.waiting.is_some().then_some(Op::Delete { key: waiting_key }),
        };
        let ledger =
            (self.writes_live() && self.stored.is_local).then(|| Op::Delete { key: keys.local_entry(&self.key) });
        [live, waiting, ledger].into_iter().flatten()
    }

    fn writes_live(&self) -> bool {
        self.wanted.as_ref().is_some_and(|wanted| !wanted.is_waiting)
    }

    fn is_needed(&self) -> bool {
        let present = self.stored.copy().map(|copy| (&copy.value, self.stored.waiting.is_some()));
        present != self.wanted.as_ref().map(|wanted| (&wanted.value, wanted.is_waiting))
    }

    /// Whether another client's change needs a repair. The standby's controllers may write the status, finish a deletion, and
    /// change objects that are filtered by their content.
    fn is_damage(&self, scope: &Scope, keyring: &Keyring) -> bool {
        let Some(wanted) = self.wanted_value().filter(|_| self.stored.waiting.is_none()) else { return false };
        let found = self.stored.live.as_ref();
        let is_terminating =
            object::header(scope, keyring, &self.key, &wanted.value).is_some_and(|header| header.deleting);
        let is_finalized = is_terminating && found.is_none();
        let is_filtered = |kv: &KeyValue| content::is_filtered(scope, &Kinds::for_copies(), keyring, kv);
        classify_damage(scope, keyring, &self.key, &wanted.value, found.map(|kv| &kv.value)).is_some()
            && !(is_finalized || is_filtered(&wanted) || found.is_some_and(is_filtered))
    }
}
