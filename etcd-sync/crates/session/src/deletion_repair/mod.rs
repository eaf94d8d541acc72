//! Repairs deletions: a synchronized key that another client deletes on the standby is copied again from the primary,
//! owners first. Repeated deletions are repaired with back-off, and logged with their likely cause.
//!
//! The garbage collector caches the UID of every deleted owner (`absentOwnerCache` in pkg/controller/garbagecollector).
//! It trusts that cache if it sees a dependent before the recreated owner, which can happen across watches. So root
//! owners are written first, and each further generation after a delay.
//!
//! A key is repaired only if its last change on the primary is already applied, and the standby's key is unchanged
//! since it was read. Each write compares the latter.

mod decide;
mod round;

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::etcd::request::{Compare, Page};
use etcd_sync_core::link::foreign::DamageKind;
use etcd_sync_core::link::side::Side;

use self::round::{Round, Step};
use super::classify::Classifier;
use super::commit::Changes;
use super::context::Context;
use super::flight::Purpose;
use super::foreign::RepairHandler;
use super::output::Output;
use super::repair_schedule::RepairSchedule;
use super::{Ended, ReadFailure};
use crate::batch::Write;
use crate::repair_schedule::QUIET_MS;

/// Maximum number of queued keys. More deletions start a resync.
const LOST_MAX: usize = 100_000;

/// Keys per round, not counting their owners. Both values of each are kept in memory.
const ROUND_MAX: usize = 32;

/// A round starts after [`QUIET_MS`] without deletions, and at the latest after this time.
const QUIET_MAX_MS: u64 = 1_500;

/// Delay between recreating an owner that has owners itself, and its dependents.
const GENERATION_MS: u64 = 500;

/// A key is reported after this many recent repairs.
const REPORT_AFTER_REPAIRS: u32 = 5;

/// Minimum delay before a key that is still missing joins another round.
const RETRY_MS: u64 = 500;

/// The queue of deleted keys, and their repair history.
#[derive(Debug, Default)]
pub(super) struct DeletionRepair {
    /// Deleted keys with their due times. The map is sorted to keep the order deterministic.
    lost: BTreeMap<Bytes, u64>,
    /// No lost key is due before this time.
    next_due_ms: u64,
    /// Time of the first deletion since the last round.
    first_loss_ms: Option<u64>,
    last_loss_ms: u64,
    history: RepairSchedule,
    round: Option<Round>,
}

impl DeletionRepair {
    /// The deleted keys that are not repaired yet.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.lost.keys()
    }

    pub(super) fn contains(&self, key: &Bytes) -> bool {
        self.lost.contains_key(key)
    }

    pub(super) fn len(&self) -> usize {
        self.lost.len()
    }

    fn pause_ms(&self, key: &Bytes, now_ms: u64) -> u64 {
        self.history.pause_ms(key, DamageKind::Deleted, now_ms)
    }

    /// Number of recent repairs of a key.
    pub(super) fn repair_count(&self, key: &Bytes, now_ms: u64) -> u32 {
        self.history.recent_repair_count(key, now_ms)
    }

    /// Cancels the repair of a key that a streamed change writes.
    pub(super) fn on_written(&mut self, key: &Bytes) {
        self.lost.remove(key);
        if let Some(round) = &mut self.round {
            round.keys.remove(key);
            if let Some(txns) = &mut round.txns {
                txns.iter_mut().for_each(|txn| txn.retain(|step| step.write.key() != key));
            }
        }
    }

    /// Number of keys that were recently repaired many times.
    pub(super) fn repeatedly_deleted(&self, now_ms: u64) -> u64 {
        self.history.count_keys_repaired_at_least(REPORT_AFTER_REPAIRS, now_ms)
    }

    /// Queues a key that is missing on the standby.
    pub(super) fn add_lost(&mut self, key: &Bytes, now_ms: u64) -> Result<(), Ended> {
        if self.lost.len() >= LOST_MAX {
            return Err(Ended::resync("too many keys are missed to repair them individually"));
        }
        self.first_loss_ms.get_or_insert(now_ms);
        self.last_loss_ms = now_ms;
        let due = now_ms + self.pause_ms(key, now_ms);
        self.next_due_ms = self.next_due_ms.min(due);
        self.lost.entry(Bytes::copy_from_slice(key)).or_insert(due);
        Ok(())
    }

    /// Queues a waiting dependent that may be ready to go live, and discards earlier reads of it.
    pub(super) fn recheck(&mut self, key: &Bytes, now_ms: u64) {
        if let Some(round) = &mut self.round {
            round.keys.remove(key);
        }
        // If the queue is full, the object keeps waiting.
        let _ = self.add_lost(key, now_ms);
    }

    /// Reads both sides of the keys that are due.
    pub(super) fn try_begin_round(&mut self, ctx: &Context, out: &mut Output) {
        let now = ctx.now.ms;
        if self.round.is_some() || self.lost.is_empty() || now < self.next_due_ms {
            return;
        }
        let longest = self.first_loss_ms.unwrap_or(now) + QUIET_MAX_MS;
        if now < (self.last_loss_ms + QUIET_MS).min(longest) {
            return;
        }
        self.first_loss_ms = None;
        let due = self.lost.iter().filter(|(_, due)| **due <= now);
        let keys: Vec<Bytes> = due.map(|(key, _)| key.clone()).take(ROUND_MAX).collect();
        for key in &keys {
            let again = now + self.pause_ms(key, now).max(RETRY_MS);
            self.lost.insert(key.clone(), again);
        }
        self.next_due_ms = self.lost.values().min().copied().unwrap_or(u64::MAX);
        if keys.is_empty() {
            return;
        }
        let round = self.round.insert(Round::default());
        for key in keys {
            round.try_add(ctx, out, key);
        }
    }

    /// Handles one side's value of a deleted key, and adds its owners to the round.
    pub(super) fn on_read(
        &mut self,
        classifier: &mut Classifier<'_>,
        side: Side,
        key: Bytes,
        result: Result<Page, ReadFailure>,
    ) -> Result<(), Ended> {
        let Some(round) = &mut self.round else {
            debug_assert!(false, "a round waits for its answers");
            return Ok(());
        };
        round.reads_due -= 1;
        let Ok(page) = result else {
            // The key stays queued for a later round.
            round.keys.remove(&key);
            return Ok(());
        };
        let Page { kvs, revision, .. } = page;
        round.on_value(classifier, side, key, kvs.into_iter().next(), revision)
    }

    /// Takes the next transaction of a round whose reads are answered. Requires that no commit is in flight.
    pub(super) fn next_changes(&mut self, repair: &mut RepairHandler<'_>) -> Option<Changes> {
        let mut round = self.round.take_if(|round| round.reads_due == 0)?;
        let txns = round.txns.get_or_insert_with(|| self.decide_round(repair, std::mem::take(&mut round.keys)));
        // The round ends when it has no transaction left.
        let steps = std::iter::from_fn(|| txns.pop_front()).find(|steps| !steps.is_empty())?;
        self.round = Some(round);
        let mut changes = Changes { purpose: Purpose::RepairDeletions, ..Changes::default() };
        for Step { write, expected } in steps {
            changes.compares.push(Compare::ModRevision { key: write.key().clone(), revision: expected });
            if let Write::Delete { key } = &write {
                let times = self.repair_count(key, repair.ctx.now.ms);
                changes.ops.extend(repair.standby.record_deletion_op(repair.ctx, key, times));
            }
            changes.writes.push(write);
        }
        Some(changes)
    }

    /// Handles an applied transaction. Keys that it deleted stay queued until they are recreated.
    pub(super) fn on_committed(&mut self, ctx: &Context, out: &mut Output, writes: &[Write]) {
        for write in writes {
            match write {
                Write::Delete { key } | Write::DeleteLive { key } => {
                    self.lost.entry(key.clone()).or_insert(ctx.now.ms);
                }
                Write::Wait { key, .. } => {
                    self.lost.remove(key);
                }
                _ => {}
            }
        }
        let puts = writes.iter().filter(|write| matches!(write, Write::Put { .. }));
        let keys: Vec<Bytes> = puts.map(|write| write.key().clone()).collect();
        for key in &keys {
            self.lost.remove(key);
            self.history.record(key, ctx.now.ms);
        }
        out.stats.repaired_deletions += keys.len() as u64;
        out.repair_log.add(&ctx.scope, &keys, true);
    }

    /// Abandons the round, because the standby changed after it was read. The remaining keys stay queued.
    pub(super) fn end_round(&mut self) {
        self.round = None;
    }
}
