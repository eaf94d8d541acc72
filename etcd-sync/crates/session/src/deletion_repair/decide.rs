//! Plans the transactions of a repair round.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, Revision, printable};
use etcd_sync_core::object::{Header, Owner};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::content;

use super::round::{KeyReads, Step};
use super::{DeletionRepair, GENERATION_MS, REPORT_AFTER_REPAIRS};
use crate::Note;
use crate::batch::{BatchLimits, LiveAction, Write};
use crate::context::Context;
use crate::families::{Member, owners_first};
use crate::foreign::RepairHandler;
use crate::output::Output;
use crate::standby::StandbyState;

/// A key's write, and its entry in each of the two ledgers.
const OPS_PER_KEY_MAX: usize = 3;

impl DeletionRepair {
    /// Plans a round: first deletes objects that were recreated with another UID, then writes the primary's objects,
    /// owners first. Keys that must wait for their owners stay queued.
    pub(super) fn decide_round(
        &mut self,
        repair: &mut RepairHandler<'_>,
        keys: BTreeMap<Bytes, KeyReads>,
    ) -> VecDeque<Vec<Step>> {
        let owned: HashSet<Bytes> =
            keys.iter().filter(|(_, found)| found.is_owned()).map(|(key, _)| key.clone()).collect();
        let Missing { members, headers, mut recreated, mut waiting, mut puts } = self.missing(repair, keys);
        let mut deletes = Vec::new();
        let mut putting = HashSet::new();
        for member in owners_first(members) {
            let Member { key, value, owners, .. } = member;
            if repair.classifier().is_filtered_with_owners(&key, &owners) {
                repair.standby.drop_damage(&key);
                self.lost.remove(&key);
                continue;
            }
            let owner_keys =
                owners.iter().flat_map(|owner| repair.schema.kinds.keys_of(&repair.ctx.scope, owner, &key));
            // The garbage collector may not have seen such an owner yet.
            let is_new = |owner: &Bytes| {
                putting.contains(owner) || self.history.was_repaired_within(owner, GENERATION_MS, repair.ctx.now.ms)
            };
            let needs_delay = |owner: &Bytes| owned.contains(owner) && is_new(owner);
            if owner_keys.into_iter().any(|owner| waiting.contains(&owner) || needs_delay(&owner)) {
                let due = repair.ctx.now.ms + GENERATION_MS;
                self.next_due_ms = self.next_due_ms.min(due);
                self.lost.insert(key.clone(), due);
                waiting.insert(key);
                continue;
            }
            self.log_if_repeatedly_deleted(repair.ctx.now.ms, repair.out, &key, headers.get(&key).map(Box::as_ref));
            if let Some(expected) = recreated.remove(&key) {
                deletes.push(Step { write: repair.standby.deletion(repair.ctx, key.clone()), expected });
            }
            putting.insert(key.clone());
            puts.push(Step { write: Write::Put { key, value }, expected: 0 });
        }
        [deletes, puts].into_iter().flat_map(|steps| transactions(steps, repair.ctx.config.limits)).collect()
    }

    /// Finds the keys of a round that the standby still lacks, and dequeues the others.
    fn missing(&mut self, repair: &mut RepairHandler<'_>, keys: BTreeMap<Bytes, KeyReads>) -> Missing {
        let mut missing = Missing::default();
        for (key, KeyReads { values, header, waits, .. }) in keys {
            let is_ahead =
                waits.as_ref().is_some_and(|kv| PrimaryRevision(kv.mod_revision) > repair.standby.checkpoint.applied());
            if is_ahead && (repair.ctx.scope.depends_on_membership(&key) || !repair.standby.waiting.contains(&key)) {
                // The stream may have filtered this value before it came into scope, so the key stays queued.
                missing.waiting.insert(key);
                continue;
            }
            let waits = waits.filter(|kv| may_wait_now(repair.ctx, repair.standby, kv, values.standby.as_ref()));
            if let Some(KeyValue { value, .. }) = waits {
                let expected = values.standby.map_or(0, |replacement| replacement.mod_revision);
                missing.puts.push(Step { write: Write::Wait { key, value, live: LiveAction::Keep }, expected });
                continue;
            }
            let is_other_object = |standby: &&KeyValue| has_other_uid(repair.ctx, header.as_deref(), standby);
            let present = values.standby.as_ref().filter(|standby| !is_other_object(standby));
            let damaged = repair.standby.repairs.keys.get(&key);
            if present
                .zip(damaged)
                .is_some_and(|(standby, damaged)| damaged.changed_at > StandbyRevision(standby.mod_revision))
            {
                // Another client has changed the key since the read, so it still needs its repair.
                continue;
            }
            // If the primary lacks the key or its value must not be written, only the primary's later events can change
            // it.
            let Some(primary) = values.primary else {
                // Keep the entry if a comparison is pending. A command may have restored the key meanwhile, and the
                // comparison then deletes the restored copy.
                if !repair.standby.repairs.is_suspected(&key) {
                    repair.standby.drop_damage(&key);
                }
                self.lost.remove(&key);
                continue;
            };
            if let Some(standby) = present {
                // An intact owner, or a key that this session has just written, may differ only because it lags.
                // Suspecting it would make its undo log entry uncertain.
                let was_lost = self.lost.remove(&key).is_some()
                    && !repair.standby.origins.own.contains(StandbyRevision(standby.mod_revision));
                let is_suspect = was_lost || damaged.is_some() || repair.standby.ledger.contains(&key);
                // The standby has the primary's object. It may be listed as local if an abandoned transaction wrote it.
                // Remove it from the ledger only if the primary's value is already applied, because only that proves
                // that the synchronizer wrote it.
                if PrimaryRevision(primary.mod_revision) <= repair.standby.checkpoint.applied() {
                    repair.standby.ledger.remove(key.clone(), StandbyRevision::ZERO);
                }
                repair.standby.drop_damage(&key);
                if is_suspect && standby.value != primary.value {
                    repair.standby.repairs.schedule_comparison(
                        &key,
                        StandbyRevision(standby.mod_revision),
                        repair.ctx.now.ms,
                    );
                }
                continue;
            }
            if PrimaryRevision(primary.mod_revision) > repair.standby.checkpoint.applied() {
                // The primary's watch will deliver the object. Its dependents must wait for that.
                missing.waiting.insert(key);
                continue;
            }
            if let Some(standby) = values.standby {
                missing.recreated.insert(key.clone(), standby.mod_revision);
            }
            let owners = header.as_deref().map(content::owners).unwrap_or_default();
            // A value that cannot be decoded gets a unique placeholder UID, and belongs to no family.
            let uid = header.as_ref().map_or_else(|| printable(&key), |header| header.uid.clone());
            missing.headers.extend(header.map(|header| (key.clone(), header)));
            missing.members.push(Member {
                key,
                value: primary.value,
                revision: PrimaryRevision(primary.mod_revision),
                uid,
                owners,
            });
        }
        self.skip_finalized(repair.ctx.now.ms, repair.out, &mut missing);
        missing
    }

    /// Skips objects that the primary is deleting and that the standby has removed again after a repair. Owners of
    /// other repaired objects are still recreated, or the garbage collector would delete their dependents.
    fn skip_finalized(&mut self, now_ms: u64, out: &mut Output, missing: &mut Missing) {
        let Missing { members, headers, recreated, .. } = missing;
        let is_deleting = |key: &Bytes| headers.get(key).is_some_and(|header| header.deleting);
        let is_finalized = |Member { key, .. }: &Member| {
            is_deleting(key) && !recreated.contains_key(key) && self.repair_count(key, now_ms) > 0
        };
        let (mut skipped, mut kept): (Vec<Member>, Vec<Member>) =
            std::mem::take(members).into_iter().partition(is_finalized);
        loop {
            let is_needed = |owner: &Member| {
                kept.iter().flat_map(|member| &member.owners).any(|reference| reference.uid == owner.uid)
            };
            let (needed, others): (Vec<Member>, _) = skipped.into_iter().partition(is_needed);
            skipped = others;
            if needed.is_empty() {
                break;
            }
            needed.iter().for_each(|Member { key, .. }| out.note(Note::RecreatedForDependents { key: key.clone() }));
            kept.extend(needed);
        }
        for Member { key, .. } in skipped {
            self.lost.remove(&key);
        }
        *members = kept;
    }

    fn log_if_repeatedly_deleted(&self, now_ms: u64, out: &mut Output, key: &Bytes, header: Option<&Header>) {
        let times = self.repair_count(key, now_ms);
        if times < REPORT_AFTER_REPAIRS {
            return;
        }
        let cause = match header.map(content::owners).unwrap_or_default().first() {
            Some(Owner { kind, name, .. }) => format!(
                "it depends on {kind} {name}, which the standby's garbage collector considers deleted. Check that this \
                 owner exists on both clusters with the same UID, then restart the standby's kube-controller-manager"
            ),
            None => "a user or a controller on the standby deletes it. The API server's audit log shows who".to_owned(),
        };
        out.note(Note::RepeatedlyDeleted { key: key.clone(), times, cause });
    }
}

/// The objects that a round must recreate.
#[derive(Default)]
struct Missing {
    members: Vec<Member>,
    headers: HashMap<Bytes, Box<Header>>,
    /// Keys that were recreated with another UID, each with its `mod_revision`.
    recreated: HashMap<Bytes, Revision>,
    /// Keys that are postponed to a later round.
    waiting: HashSet<Bytes>,
    /// Values to store as waiting objects instead.
    puts: Vec<Step>,
}

/// Cuts steps into transactions.
fn transactions(steps: Vec<Step>, limits: BatchLimits) -> Vec<Vec<Step>> {
    let keys_max = (limits.ops / OPS_PER_KEY_MAX).min(limits.keys_compared()).max(1);
    let mut txns = Vec::new();
    let mut txn = Vec::new();
    let mut bytes = 0;
    for step in steps {
        let size = step.write.size_bytes();
        if !txn.is_empty() && (txn.len() >= keys_max || bytes + size > limits.bytes) {
            txns.push(std::mem::take(&mut txn));
            bytes = 0;
        }
        bytes += size;
        txn.push(step);
    }
    txns.push(txn);
    txns
}

/// Whether to store a waiting value now: its revision is applied, and the standby has that object neither live nor
/// waiting.
fn may_wait_now(ctx: &Context, state: &StandbyState, primary: &KeyValue, standby: Option<&KeyValue>) -> bool {
    let is_already_waiting = state.waiting.get(&primary.key).is_some_and(|entry| entry.has_value(&primary.value));
    let header = content::header(&ctx.config.keyring, primary);
    let is_live = standby.is_some_and(|standby| !has_other_uid(ctx, header.as_ref(), standby));
    !is_live && !is_already_waiting && PrimaryRevision(primary.mod_revision) <= state.checkpoint.applied()
}

/// Whether the standby's object has a different UID, because another client recreated it after the deletion.
fn has_other_uid(ctx: &Context, primary: Option<&Header>, standby: &KeyValue) -> bool {
    let found = content::header(&ctx.config.keyring, standby);
    primary.zip(found).is_some_and(|(primary, found)| primary.uid != found.uid)
}
