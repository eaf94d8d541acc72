//! Healing: a synchronized key that somebody deletes on the standby is put back as the primary has it, owners first. What
//! keeps vanishing is put back ever more slowly and named with the likely cause.
//!
//! The collector remembers the UID of every owner it saw vanish, and believes that memory whenever a dependent reaches it before
//! its owner's own event, as watches of different resources do (pkg/controller/garbagecollector: absentOwnerCache). So owners
//! that own by themselves come first, and each further generation when the collector must know of the one before.
//!
//! A key is put back only when both clusters were read and agree with the record: the primary's last change of it is applied
//! already, and the standby still shows what was read (each write compares that).

mod decide;
mod round;

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::etcd::request::{Compare, Page};
use etcd_sync_core::link::side::Side;

use self::round::{Round, Step};
use super::commit::Changes;
use super::context::Context;
use super::examine::Classifier;
use super::flight::Purpose;
use super::foreign::RepairHandler;
use super::output::Output;
use super::rounds::Rounds;
use super::{Ended, ReadFailure};
use crate::batch::Write;

/// Keys known to be lost at most; with more, a resync by difference is the better way.
const LOST_MAX: usize = 100_000;

/// Keys taken up at once, before their owners come to it: both values of each are held in memory.
const ROUND_MAX: usize = 32;

/// Nothing is put back while deletions keep coming, for what the collector has queued it deletes for sure; but no longer than
/// the second.
const QUIET_MS: u64 = 400;
const QUIET_MOST_MS: u64 = 1_500;

/// Between an owner that is owned itself and its dependents.
const GENERATION_MS: u64 = 500;

/// The first pause of a key; each further one doubles.
const PAUSE_FIRST_MS: u64 = 100;
const PAUSE_MOST_MS: u64 = 60_000;

/// Put back so often lately, a key is reported.
const VANISHING_TIMES: u32 = 5;

/// A key taken up comes up again after this time at the earliest, if it is still lost.
const AGAIN_MS: u64 = 500;

/// What is to be healed, and how often it was.
#[derive(Debug, Default)]
pub(super) struct Replay {
    /// Lost keys, with the time from which they are taken up. Sorted: whose turn it is must not depend on chance.
    lost: BTreeMap<Bytes, u64>,
    /// No lost key is due before this time.
    next_due_ms: u64,
    /// The first and the last loss since the last round.
    first_loss_ms: Option<u64>,
    last_loss_ms: u64,
    done: Rounds,
    round: Option<Round>,
}

impl Replay {
    /// The keys that are lost and not back yet.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.lost.keys()
    }

    /// Whether the key is one of them.
    pub(super) fn holds(&self, key: &Bytes) -> bool {
        self.lost.contains_key(key)
    }

    /// How many keys are lost and not back yet.
    pub(super) fn len(&self) -> usize {
        self.lost.len()
    }

    fn pause_ms(&self, key: &Bytes, now_ms: u64) -> u64 {
        match self.done.times(key, now_ms) {
            0 => PAUSE_FIRST_MS,
            times => (PAUSE_FIRST_MS << (times + 1).min(16)).min(PAUSE_MOST_MS),
        }
    }

    /// Whether a key was put back so lately that the collector may not know of it yet.
    fn is_fresh(&self, key: &Bytes, now_ms: u64) -> bool {
        self.done.is_within(key, GENERATION_MS, now_ms)
    }

    /// How often a key was put back lately.
    pub(super) fn times(&self, key: &Bytes, now_ms: u64) -> u32 {
        self.done.times(key, now_ms)
    }

    /// The stream wrote this key itself: nothing is left to heal.
    pub(super) fn on_written(&mut self, key: &Bytes) {
        self.lost.remove(key);
        if let Some(round) = &mut self.round {
            round.keys.remove(key);
            if let Some(txns) = &mut round.txns {
                txns.iter_mut().for_each(|txn| txn.retain(|step| step.write.key() != key));
            }
        }
    }

    /// Keys that were put back again and again within the last minutes.
    pub(super) fn vanishing(&self, now_ms: u64) -> u64 {
        self.done.at_least(VANISHING_TIMES, now_ms)
    }
}

impl Replay {
    /// A key that the standby should have was found missing there.
    pub(super) fn add_lost(&mut self, key: &Bytes, now_ms: u64) -> Result<(), Ended> {
        if self.lost.len() >= LOST_MAX {
            return Err(Ended::Again {
                force_copy: true,
                why: "too many keys are missing to repair them individually",
            });
        }
        self.first_loss_ms.get_or_insert(now_ms);
        self.last_loss_ms = now_ms;
        let due = now_ms + self.pause_ms(key, now_ms);
        self.next_due_ms = self.next_due_ms.min(due);
        self.lost.entry(Bytes::copy_from_slice(key)).or_insert(due);
        Ok(())
    }

    /// Whether a key must wait may have changed: what was read for that says nothing any more.
    pub(super) fn look_again(&mut self, key: &Bytes, now_ms: u64) {
        if let Some(round) = &mut self.round {
            round.keys.remove(key);
        }
        // More than can be put back one by one go on waiting.
        let _ = self.add_lost(key, now_ms);
    }

    /// Reads both sides of the keys that are due.
    pub(super) fn try_begin_round(&mut self, ctx: &Context, out: &mut Output) {
        let now = ctx.now.ms;
        if self.round.is_some() || self.lost.is_empty() || now < self.next_due_ms {
            return;
        }
        let longest = self.first_loss_ms.unwrap_or(now) + QUIET_MOST_MS;
        if now < (self.last_loss_ms + QUIET_MS).min(longest) {
            return;
        }
        self.first_loss_ms = None;
        let due = self.lost.iter().filter(|(_, due)| **due <= now);
        let keys: Vec<Bytes> = due.map(|(key, _)| key.clone()).take(ROUND_MAX).collect();
        for key in &keys {
            let again = now + self.pause_ms(key, now).max(AGAIN_MS);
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

    /// One side of a lost key has come; the owners it names come into the round too.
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
            // The key stays lost, and its turn comes again.
            round.keys.remove(&key);
            return Ok(());
        };
        let Page { kvs, revision, .. } = page;
        round.on_value(classifier, side, key, kvs.into_iter().next(), revision)
    }

    /// Takes the next transaction of a round whose reads are answered. Requires that no commit is in flight.
    pub(super) fn next_changes(&mut self, repair: &mut RepairHandler<'_>) -> Option<Changes> {
        if self.round.as_ref().is_none_or(|round| round.reads_due > 0) {
            return None;
        }
        if self.round.as_ref().is_some_and(|round| round.txns.is_none()) {
            let txns = self.decide_round(repair);
            if let Some(round) = &mut self.round {
                round.txns = Some(txns);
            }
        }
        let next = self.round.as_mut().and_then(|round| round.txns.as_mut());
        let Some(steps) = next.and_then(|txns| std::iter::from_fn(|| txns.pop_front()).find(|steps| !steps.is_empty()))
        else {
            self.round = None;
            return None;
        };
        let mut changes = Changes { purpose: Purpose::Replay, ..Changes::default() };
        for Step { write, expected } in steps {
            changes.compares.push(Compare::ModRevision { key: write.key().clone(), revision: expected });
            changes.writes.push(write);
        }
        Some(changes)
    }

    /// A transaction of a round was applied. What it deleted stays lost until it is put back.
    pub(super) fn on_committed(&mut self, ctx: &Context, out: &mut Output, writes: &[Write]) {
        for write in writes {
            match write {
                Write::Delete { key } | Write::Clear { key } => {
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
            self.done.count(key, ctx.now.ms);
        }
        out.stats.replays += keys.len() as u64;
        out.telling.add(&ctx.scope, &keys, true);
    }

    /// The standby has changed since it was read: what is still lost comes up again.
    pub(super) fn end_round(&mut self) {
        self.round = None;
    }
}
