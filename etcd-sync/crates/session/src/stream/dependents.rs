//! Removes surplus dependents. If the standby runs another Kubernetes version with other defaults, its controllers
//! create dependents of a synchronized owner under different names, and scale the synchronized ones down. Once all of
//! the primary's dependents have arrived, the local ones are deleted and the primary's are restored. The controllers
//! then use those.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue};
use etcd_sync_core::etcd::request::{Compare, Page, ReadRange};
use etcd_sync_core::link::foreign::{DamageKind, classify_damage, header};
use etcd_sync_core::link::ledger::Ledger;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::object::Owner;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::{Decision, Scope};

use crate::batch::Write;
use crate::commit::Changes;
use crate::context::Context;
use crate::flight::Purpose;
use crate::foreign::RepairHandler;
use crate::output::{Output, ReadFor};
use crate::standby::StandbyState;
use crate::{Note, ReadFailure, RepairSchedule};

/// Dependents that controllers name after their owner and a hash of its template.
/// Source: pkg/controller/deployment/sync.go, pkg/controller/history/controller_history.go.
const RESOURCES: [&str; 2] = ["controllerrevisions", "replicasets"];

/// Delay of the first check, within which the primary's dependent usually arrives. It doubles with each check.
const PAUSE_FIRST_MS: u64 = 1_000;
const PAUSE_MAX_MS: u64 = 60_000;

/// Maximum number of dependents that wait for a check.
const SUSPECTS_MAX: usize = 10_000;

/// A dependent is kept after this many recent deletions. The count is per key, so it starts from zero for each rollout.
const DELETIONS_PER_KEY_MAX: u32 = 3;

/// Dependents per read.
const PAGE: i64 = 100;
const TXN_KEYS_MAX: usize = 30;

/// Possibly surplus dependents, and the family that is being compared.
#[derive(Debug, Default)]
pub(crate) struct SurplusDependents {
    suspects: BTreeMap<Bytes, Suspect>,
    next_due_ms: u64,
    /// Recent deletions, by key.
    deletions: RepairSchedule,
    family: Option<Family>,
}

#[derive(Clone, Copy, Debug)]
struct Suspect {
    due_ms: u64,
    pause_ms: u64,
}

/// All dependents of one owner, on both sides.
#[derive(Debug)]
struct Family {
    suspect: Bytes,
    owner: String,
    found: Sides<Vec<KeyValue>>,
    reads_due: usize,
}

fn is_child(scope: &Scope, key: &[u8]) -> bool {
    let object = scope.object_key(key);
    object.is_some_and(|object| object.group.is_none() && RESOURCES.contains(&object.resource)) && scope.in_scope(key)
}

/// The controlling owner of an object, unless the object has finalizers or is being deleted.
fn controller(ctx: &Context, kv: &KeyValue) -> Option<Owner> {
    let header = header(&ctx.config.keyring, &kv.key, &kv.value)?;
    let is_deletable = header.finalizers.is_empty() && !header.deleting;
    header.owners.into_iter().find(|owner| owner.controller && is_deletable)
}

impl SurplusDependents {
    /// Starts with the dependents that the ledger lists as local.
    pub(super) fn new(ctx: &Context, ledger: &Ledger) -> Self {
        let mut children = SurplusDependents::default();
        let local = ledger.keys().filter(|key| is_child(&ctx.scope, key));
        local.for_each(|key| children.add(key, ctx.now.ms));
        children
    }

    /// Queues newly created dependents. Their origin is checked when they are due.
    pub(super) fn on_standby_events(&mut self, ctx: &Context, events: &[Event]) {
        for event in events {
            if let Event::Put(kv) = event
                && kv.create_revision == kv.mod_revision
                && is_child(&ctx.scope, &kv.key)
            {
                self.add(&kv.key, ctx.now.ms);
            }
        }
    }

    fn add(&mut self, key: &Bytes, now_ms: u64) {
        if self.suspects.len() < SUSPECTS_MAX {
            let suspect = Suspect { due_ms: now_ms + PAUSE_FIRST_MS, pause_ms: PAUSE_FIRST_MS };
            self.next_due_ms = self.next_due_ms.min(suspect.due_ms);
            self.suspects.insert(Bytes::copy_from_slice(key), suspect);
        }
    }

    /// Reads the next dependent that is due.
    pub(super) fn try_begin(&mut self, ctx: &Context, ledger: &Ledger, out: &mut Output) {
        let now_ms = ctx.now.ms;
        if self.family.is_some() || self.suspects.is_empty() || now_ms < self.next_due_ms {
            return;
        }
        // Drop due keys that are not local: they are synchronized or deleted.
        self.suspects.retain(|key, suspect| now_ms < suspect.due_ms || ledger.contains(key));
        let due = self.suspects.iter_mut().find(|(_, suspect)| suspect.due_ms <= now_ms);
        if let Some((key, suspect)) = due {
            suspect.pause_ms = (suspect.pause_ms * 2).min(PAUSE_MAX_MS);
            suspect.due_ms = now_ms + suspect.pause_ms;
            let suspect = key.clone();
            let found = Sides::default();
            out.read_key(ctx, Side::Standby, suspect.clone(), ReadFor::Dependent(None));
            self.family = Some(Family { suspect, owner: String::new(), found, reads_due: 1 });
        }
        self.next_due_ms = self.suspects.values().map(|suspect| suspect.due_ms).min().unwrap_or(u64::MAX);
    }

    pub(crate) fn on_read(
        &mut self,
        repair: &mut RepairHandler<'_>,
        of: Option<(Side, KeyRange)>,
        result: Result<Page, ReadFailure>,
    ) {
        let Some(family) = &mut self.family else { return };
        family.reads_due -= 1;
        let (side, range, page) = match (of, result) {
            (None, Ok(page)) => return self.on_suspect(repair, page.kvs.into_iter().next()),
            (Some((side, range)), Ok(page)) => (side, range, page),
            (_, Err(_)) => {
                // Abandon this comparison. The dependent is checked again later.
                family.owner.clear();
                return;
            }
        };
        if let Some(rest) = page.rest(range) {
            family.reads_due += 1;
            read(repair.ctx, repair.out, side, rest);
        }
        let is_of_family = |kv: &KeyValue| {
            let uid = header(&repair.ctx.config.keyring, &kv.key, &kv.value)
                .and_then(|header| header.owners.into_iter().find(|owner| owner.controller))
                .map(|owner| owner.uid);
            repair.ctx.scope.decide_kv(kv) == Decision::InScope && uid.as_ref() == Some(&family.owner)
        };
        let kvs: Vec<KeyValue> = page.kvs.into_iter().filter(is_of_family).collect();
        family.found.get_mut(side).extend(kvs);
    }

    /// Handles the dependent's value, and reads all dependents of its owner.
    fn on_suspect(&mut self, repair: &mut RepairHandler<'_>, kv: Option<KeyValue>) {
        let Some(family) = &mut self.family else { return };
        let owner = kv.as_ref().and_then(|kv| controller(repair.ctx, kv));
        let range = owner.as_ref().and_then(|owner| range_of(&family.suspect, owner));
        let (Some(owner), Some(range)) = (owner, range) else {
            self.suspects.remove(&family.suspect);
            return;
        };
        let owners = repair.schema.kinds.keys_of(&repair.ctx.scope, &owner, &family.suspect);
        let is_contested =
            self.deletions.recent_repair_count(&family.suspect, repair.ctx.now.ms) >= DELETIONS_PER_KEY_MAX;
        // A dependent of a local owner is never surplus.
        if is_contested || owners.iter().any(|key| repair.standby.ledger.contains(key)) {
            if is_contested {
                repair.out.note(Note::KeptSurplusDependent { key: family.suspect.clone() });
            }
            self.suspects.remove(&family.suspect);
            return;
        }
        family.owner = owner.uid;
        family.reads_due = 2;
        Side::BOTH.into_iter().for_each(|side| read(repair.ctx, repair.out, side, range.clone()));
    }

    /// Takes the transaction that deletes the local dependents, once the primary's have arrived. Requires that no
    /// commit is in flight.
    pub(super) fn next_changes(&mut self, ctx: &Context, standby: &StandbyState) -> Option<Changes> {
        let family = self.family.take_if(|family| family.reads_due == 0)?;
        if family.owner.is_empty() {
            return None;
        }
        let changes = replace_local_dependents(ctx, standby, &family.found);
        if changes.writes.is_empty() {
            return None;
        }
        for write in changes.writes.iter().filter(|write| matches!(write, Write::Delete { .. })) {
            self.deletions.record(write.key(), ctx.now.ms);
        }
        Some(changes)
    }
}

fn read(ctx: &Context, out: &mut Output, side: Side, range: KeyRange) {
    let request = ReadRange { range: range.clone(), limit: PAGE, keys_only: false, revision: 0 };
    out.read(ctx, side, request, ReadFor::Dependent(Some((side, range))));
}

/// The key range of an owner's dependents, or `None` if `child` is not named after the owner.
fn range_of(child: &Bytes, owner: &Owner) -> Option<KeyRange> {
    let directory = child.iter().rposition(|byte| *byte == b'/')? + 1;
    let prefix = [&child[..directory], owner.name.as_bytes(), b"-"].concat();
    child.starts_with(&prefix).then(|| KeyRange::prefix(&prefix))
}

/// Deletes the local dependents and restores the primary's. Returns no writes until the standby has all of the
/// primary's.
fn replace_local_dependents(ctx: &Context, standby: &StandbyState, found: &Sides<Vec<KeyValue>>) -> Changes {
    let mut changes = Changes { purpose: Purpose::DeleteSurplusDependents, ..Changes::default() };
    let on_standby: HashMap<&Bytes, &KeyValue> = found.standby.iter().map(|kv| (&kv.key, kv)).collect();
    let mut wanted = HashMap::new();
    for kv in &found.primary {
        match on_standby.get(&kv.key) {
            Some(copy) if !standby.ledger.contains(&kv.key) => wanted.insert(&kv.key, (kv, *copy)),
            // This dependent has not been synchronized yet.
            _ => return changes,
        };
    }
    let is_synchronized = |kv: &&KeyValue| wanted.contains_key(&kv.key);
    let surplus = found.standby.iter().filter(|kv| !is_synchronized(kv) && standby.ledger.contains(&kv.key));
    let surplus = surplus.filter(|kv| controller(ctx, kv).is_some());
    for KeyValue { key, create_revision, .. } in surplus.take(TXN_KEYS_MAX) {
        changes.compares.push(Compare::CreateRevision { key: key.clone(), revision: *create_revision });
        changes.writes.push(Write::Delete { key: key.clone() });
    }
    if wanted.is_empty() || changes.writes.is_empty() {
        return Changes::default();
    }
    for (kv, copy) in found.primary.iter().filter_map(|kv| wanted.get(&kv.key)).take(TXN_KEYS_MAX) {
        // Restore any difference, including the replica count, which other repairs treat as status.
        let is_same = classify_damage(&ctx.scope, &ctx.config.keyring, &kv.key, &kv.value, Some(&copy.value))
            != Some(DamageKind::Replaced);
        let is_edited = is_same && kv.value != copy.value;
        // The watch will deliver values that are newer than the checkpoint.
        if is_edited && PrimaryRevision(kv.mod_revision) <= standby.checkpoint.applied() {
            changes.compares.push(Compare::ModRevision { key: kv.key.clone(), revision: copy.mod_revision });
            changes.writes.push(Write::Put { key: kv.key.clone(), value: kv.value.clone() });
        }
    }
    changes
}
