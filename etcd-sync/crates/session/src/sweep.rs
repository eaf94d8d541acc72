//! The sweep: the last part of a copy, which classifies the keys that only the standby has. Synchronized keys are
//! deleted. Local keys and keys of unknown origin are kept, and added to the ledger.

mod end;
mod history;
mod leased;
mod live;
mod save;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue};
use etcd_sync_core::etcd::request::{Compare, Op, Page};
use etcd_sync_core::link::provenance::{HistoryRead, Origin, OriginLookup};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Decision;
use etcd_sync_core::walk::{Chunk, Joined, ReadTicket, Walk, WalkOptions, join};

use self::history::read_history;
use self::leased::record_leased;
use self::live::LiveKeys;
use super::classify::{Change, decide, is_key_in_scope, take_page};
use super::commit::{Changes, is_endpoints};
use super::context::Context;
use super::feed::PrimaryFeed;
use super::flight::Purpose;
use super::losses::LossPolicy;
use super::output::{Output, ReadFor};
use super::shared::Shared;
use super::transition::CopyFindings;
use super::{Ended, ReadFailure, Stats};
use crate::batch::Write;

/// Maximum number of deletions per transaction. Each needs a compare, and the fence uses three of etcd's 128.
const DELETES_MAX: usize = 120;

/// Number of values that are read together to be saved. Each takes two operations (save and delete), so this many fill
/// a transaction.
const SAVES_MAX: usize = DELETES_MAX / 2;

/// Maximum number of queued deletions.
const DELETES_QUEUED_MAX: usize = 10_000;

/// Maximum number of batches of watched changes between two pages.
const BATCHES_BETWEEN_PAGES: u32 = 16;

/// The session ends after this many restarts of the sweep due to concurrent changes.
const ROUNDS_MAX: u32 = 5;

/// Number and size of the pages in flight.
const LANES: usize = 3;
const PAGE_BYTES: usize = 1024 * 1024;

/// Reads the standby before the primary, so that a key that the primary lacks was really deleted there.
pub(super) fn walk(ranges: &[KeyRange]) -> Walk {
    let options = WalkOptions { keys_only: true, prefetch: true, ..WalkOptions::new(Side::Standby) };
    Walk::new(ranges, WalkOptions { lanes: LANES, page_bytes_max: PAGE_BYTES, ..options })
}

/// State of the sweep stage. The primary's watch keeps running.
#[derive(Debug)]
pub(super) struct Sweeping {
    pub(super) findings: CopyFindings,
    walk: Walk,
    round: u32,
    batches: u32,
    /// The standby's revision at the first page: everything created before it is checked.
    seen: Option<StandbyRevision>,
    /// The newest revision of the primary a page was read at.
    newest_page: PrimaryRevision,
    /// Keys to delete, with their expected `create_revision`. A recreated key fails the compare, but an edited one does
    /// not.
    deletes: BTreeMap<Bytes, StandbyRevision>,
    /// Keys to delete whose value is saved first.
    to_save: BTreeMap<Bytes, Saving>,
    pub(super) live: LiveKeys,
    /// Keys whose origin must be looked up in the standby's history, by the read that they need next.
    lookups: BTreeMap<HistoryRead, Vec<OriginLookup>>,
}

/// Progress of saving one value.
#[derive(Debug)]
enum Saving {
    Wanted,
    Reading,
    /// The deletion requires that the key has not changed since this read.
    Read(KeyValue),
}

impl Sweeping {
    pub(super) fn new(ranges: &[KeyRange], findings: CopyFindings) -> Self {
        Sweeping {
            walk: walk(&findings.key_sets.cut(ranges)),
            findings,
            round: 0,
            batches: 0,
            seen: None,
            newest_page: PrimaryRevision::ZERO,
            deletes: BTreeMap::new(),
            to_save: BTreeMap::new(),
            live: LiveKeys::default(),
            lookups: BTreeMap::new(),
        }
    }

    /// Restarts the sweep, because a key changed between its page and its deletion.
    pub(super) fn restart(&mut self, shared: &mut Shared) -> Result<(), Ended> {
        let is_page = |(purpose, _): &(ReadFor, u64)| matches!(purpose, ReadFor::Walk(_) | ReadFor::History(_));
        debug_assert!(!shared.out.reads.values().any(is_page), "no page is read while deletions are sent");
        let round = self.round + 1;
        if round == ROUNDS_MAX {
            return Err(Ended::resync("surplus keys kept changing while they were deleted"));
        }
        shared.losses.synchronized = 0;
        let again = Sweeping::new(&shared.standby.ranges(&shared.ctx.scope), std::mem::take(&mut self.findings));
        *self = Sweeping { round, ..again };
        Ok(())
    }

    /// Whether the sweep accepts more events of the primary.
    pub(super) fn wants_events(&self, feed: &PrimaryFeed, stats: &Stats) -> bool {
        // Once the watch has caught up with the pages, further events wait until the checkpoint is written.
        let is_caught_up = feed.revision_complete && self.is_ending(stats);
        !is_caught_up && feed.has_room()
    }

    /// Opens the standby's watch now, although its events are read only after the sweep. The sweep may take so long
    /// that the standby compacts the start revision.
    pub(super) fn watch_standby(&self, ctx: &Context, out: &mut Output) {
        if let Some(seen) = self.seen {
            out.watch(ctx, Side::Standby, (seen + 1).get());
        }
    }

    /// Whether the standby's watch is open.
    pub(super) fn watches_standby(&self) -> bool {
        self.seen.is_some()
    }

    /// Classifies and queues the primary's events.
    pub(super) fn on_events(&mut self, shared: &mut Shared, events: Vec<Event>, complete: bool) -> Result<(), Ended> {
        shared.update_received_from(&events, complete);
        let scope = Arc::clone(&shared.ctx.scope);
        for event in events {
            let revision = event.revision();
            let decision = decide(&scope, &event);
            if is_key_in_scope(decision) {
                self.findings.on_change(&event, true);
                shared.history.update_recent(&event, StandbyRevision::ZERO, shared.ctx.now.ms);
            }
            let write = self.write_for(shared, event, decision)?;
            match &write {
                Some(write) => self.cancel_superseded(shared, write),
                None if decision == Decision::InScope => shared.feed.filtered_at = PrimaryRevision(revision),
                None => {}
            }
            shared.feed.batcher.push(PrimaryRevision(revision), write);
        }
        if complete {
            shared.feed.batcher.end_revision();
        }
        Ok(())
    }

    fn write_for(&mut self, shared: &mut Shared, event: Event, decision: Decision<'_>) -> Result<Option<Write>, Ended> {
        let change = shared.classifier().classify_change(event, decision)?;
        shared.loss_counter().on_change(&change)?;
        let is_unresolved = matches!(&change, Change::LeavesScope(kv) if kv.lease != 0 && self.is_unresolved(&kv.key));
        Ok(self.findings.write_for(shared, change, is_unresolved))
    }

    /// Cancels the sweep's pending action for a key, because a watched change supersedes the page.
    fn cancel_superseded(&mut self, shared: &Shared, write: &Write) {
        let key = write.key();
        let entry = shared.ctx.fence.keys.waiting_entry(key);
        self.deletes.remove(&entry);
        self.to_save.remove(&entry);
        // A change of a waiting value does not affect the live object.
        let Shared { feed, standby, pipeline, .. } = shared;
        let will_wait = || match feed.batcher.newest(key) {
            Some(newest) => matches!(newest, Write::Wait { .. }),
            None => standby.waiting.contains(key) || pipeline.in_flight.values().any(|flight| flight.waits(key)),
        };
        let deletes_waiting = matches!(write, Write::Delete { .. }) && will_wait();
        if deletes_waiting || matches!(write, Write::Wait { .. } | Write::DeleteWaiting { .. }) {
            return;
        }
        self.deletes.remove(key);
        self.to_save.remove(key);
        self.lookups.values_mut().for_each(|lookups| lookups.retain(|lookup| lookup.key != key));
    }

    /// Whether the key is not classified yet, or its deletion is pending.
    fn is_unresolved(&self, key: &Bytes) -> bool {
        let has_lookup = self.lookups.values().flatten().any(|lookup| lookup.key == key);
        let is_queued = self.deletes.contains_key(key) || self.to_save.contains_key(key);
        self.walk.is_pending(key) || has_lookup || is_queued
    }

    /// Whether only the received changes remain to be applied before the deletions or the final checkpoint.
    fn is_ending(&self, stats: &Stats) -> bool {
        let read = self.walk.finished() || (self.walk.is_idle() && self.pending_deletions() >= DELETES_QUEUED_MAX);
        read && self.lookups.is_empty() && stats.received_revision >= self.newest_page
    }

    pub(super) fn on_page(
        &mut self,
        shared: &mut Shared,
        ticket: ReadTicket,
        result: Result<Page, ReadFailure>,
    ) -> Result<(), Ended> {
        if let (Side::Standby, Ok(page)) = (ticket.side, &result) {
            record_leased(&shared.ctx.scope, &mut shared.standby, &page.kvs);
        }
        let if_equal = |range: &KeyRange, standby: &[KeyValue]| {
            let in_scope = standby.iter().filter(|kv| shared.ctx.scope.decide_kv(kv) == Decision::InScope);
            Some(in_scope.cloned().collect::<Vec<_>>()).filter(|kvs| self.findings.key_sets.matches(range, kvs))
        };
        match take_page(&shared.ctx.scope, &mut self.walk, ticket, result)?
            .or_else(|| self.walk.take_if_equal(if_equal))
        {
            Some(chunk) => self.on_chunk(shared, chunk),
            None => Ok(()),
        }
    }

    fn on_chunk(&mut self, shared: &mut Shared, chunk: Chunk) -> Result<(), Ended> {
        if self.seen.is_none() {
            self.seen = Some(StandbyRevision(chunk.lead_revision));
            self.watch_standby(&shared.ctx, &mut shared.out);
        }
        self.newest_page = self.newest_page.max(PrimaryRevision(chunk.follow_revision));
        // A queued change of a surplus key supersedes the page, even if it was received first.
        let waiting = shared.feed.batcher.keys();
        for (key, created, changed) in shared.standby.surplus_waiting(&chunk.range, &chunk.follow) {
            if !waiting.contains(&key) {
                self.queue_deletion(&shared.loss_policy(), shared.ctx.fence.keys.waiting_entry(&key), created, changed);
            }
        }
        for joined in join(chunk) {
            match joined {
                // Although the primary has this key, the standby's may be local: the object left the scope, or its
                // value waits.
                Joined::Both(kv, _) if self.findings.leaving_scope.contains(&kv.key) => {
                    self.classify_surplus(shared, kv)
                }
                Joined::Both(kv, _) if shared.standby.waiting.contains(&kv.key) => {
                    self.live.add(&shared.ctx.scope, &shared.standby, &kv)
                }
                Joined::Both(standby, _) => {
                    shared.losses.synchronized += 1;
                    self.live.add(&shared.ctx.scope, &shared.standby, &standby);
                    let is_created = shared.standby.origins.is_created_during_copy(&standby);
                    if is_created {
                        shared.standby.ledger.add(standby.key.clone(), StandbyRevision::ZERO, StandbyRevision::ZERO);
                        self.findings.audit_due = true;
                    }
                    let is_expected = is_created && is_endpoints(&shared.ctx.scope, &standby.key);
                    if shared.standby.origins.is_edited_during_copy(&standby) && !is_expected {
                        shared.standby.repairs.schedule_comparison(
                            &standby.key,
                            StandbyRevision(standby.mod_revision),
                            shared.ctx.now.ms,
                        );
                        // Rewrite any existing entry, so that the pending comparison survives the end of this session.
                        shared.standby.edited.upsert_edited(standby.key, StandbyRevision::ZERO);
                    }
                }
                Joined::Follow(primary) if shared.standby.waiting.contains(&primary.key) => {}
                // The standby lacks the key. Another client may have deleted it after this copy wrote it, so request an
                // audit.
                Joined::Follow(_) => self.findings.audit_due = true,
                Joined::Lead(kv) if waiting.contains(&kv.key) => self.live.add(&shared.ctx.scope, &shared.standby, &kv),
                Joined::Lead(kv) => self.classify_surplus(shared, kv),
            }
        }
        shared.standby.check_limits()
    }

    /// Classifies live objects whose keys have gained a waiting value since their page. Returns whether there were any.
    fn classify_waiting(&mut self, shared: &mut Shared) -> bool {
        let live = self.live.take_unclassified();
        let has_live_keys = !live.is_empty();
        live.into_iter().for_each(|live| self.classify_surplus(shared, live));
        has_live_keys
    }

    fn classify_surplus(&mut self, shared: &mut Shared, kv: KeyValue) {
        let origin = shared.standby.origin(&kv);
        let bounds = shared.standby.origins.revision_bounds;
        let KeyValue { key, create_revision, mod_revision, .. } = kv;
        match origin {
            Origin::Local => shared.standby.ledger.add(key, StandbyRevision::ZERO, StandbyRevision::ZERO),
            Origin::Synchronized => self.queue_deletion(
                &shared.loss_policy(),
                key,
                StandbyRevision(create_revision),
                StandbyRevision(mod_revision),
            ),
            Origin::NeedsLookup => self.resolve_origin(
                shared,
                bounds.lookup(key, StandbyRevision(create_revision), StandbyRevision(mod_revision)),
            ),
        }
    }

    /// Queues a synchronized key for deletion, and for saving if the policy requires it.
    fn queue_deletion(
        &mut self,
        policy: &LossPolicy<'_>,
        key: Bytes,
        create_revision: StandbyRevision,
        mod_revision: StandbyRevision,
    ) {
        if policy.must_save(&policy.ctx.object_key(&key), mod_revision) {
            self.to_save.insert(key, Saving::Wanted);
        } else {
            self.deletes.insert(key, create_revision);
        }
    }

    fn pending_deletions(&self) -> usize {
        self.deletes.len() + self.to_save.len()
    }

    /// Performs the next action, by priority: history lookups, queued changes, pages, deletions, and the final
    /// checkpoint.
    pub(super) fn advance(&mut self, shared: &mut Shared) -> Result<(), Ended> {
        if !shared.pipeline.in_flight.is_empty() {
            return Ok(());
        }
        if let Some(read) = self.lookups.keys().next() {
            if shared.out.reads.is_empty() {
                read_history(&shared.ctx, &mut shared.out, read.clone());
            }
            return Ok(());
        }
        // Write nothing while a page is in flight, so that it is still accurate when it is classified.
        if self.walk.is_idle() {
            // Alternate between batches and pages, so that neither starves.
            self.batches += 1;
            let is_page_due = self.batches > BATCHES_BETWEEN_PAGES && !self.is_ending(&shared.out.stats);
            if !is_page_due && shared.try_commit_batch() {
                return Ok(());
            }
        }
        self.batches = 0;
        if !self.walk.is_idle() || (!self.walk.finished() && self.pending_deletions() < DELETES_QUEUED_MAX) {
            self.read_pages(shared);
            return Ok(());
        }
        // A page may be newer than the watch. Act on it only after all earlier changes are applied.
        if !shared.is_idle() || shared.out.stats.received_revision < self.newest_page {
            return Ok(());
        }
        if self.classify_waiting(shared) {
            return self.advance(shared);
        }
        if !self.deletes.is_empty() {
            return if shared.pacing.writes.allows(shared.ctx.now.ms) { self.commit_deletes(shared) } else { Ok(()) };
        }
        if !self.to_save.is_empty() {
            return self.save_and_delete(shared);
        }
        self.commit_final_checkpoint(shared);
        Ok(())
    }

    fn commit_deletes(&mut self, shared: &mut Shared) -> Result<(), Ended> {
        let count = shared.pacing.writes.step(DELETES_MAX.min(shared.ctx.config.limits.keys_compared()));
        let mut changes = Changes { purpose: Purpose::Sweep, ..Changes::default() };
        for (key, revision) in std::iter::from_fn(|| self.deletes.pop_first()).take(count) {
            let object = shared.ctx.object_key(&key);
            shared.loss_counter().count_deletion(&object)?;
            changes.compares.push(Compare::CreateRevision { key: key.clone(), revision: revision.get() });
            changes.ops.push(Op::Delete { key: key.clone() });
            changes.writes.push(shared.standby.deletion(&shared.ctx, key));
        }
        shared.committer().commit(changes);
        Ok(())
    }

    /// Reads several pages at once, unless writes are waiting. The first page is read alone, so that no other is older.
    fn read_pages(&mut self, shared: &mut Shared) {
        let is_alone = self.seen.is_none()
            || shared.feed.batcher.writes().next().is_some()
            || self.pending_deletions() >= DELETES_QUEUED_MAX;
        while shared.pacing.reads.allows(shared.ctx.now.ms) {
            if is_alone && !self.walk.is_idle() {
                self.walk.pause()
            } else {
                self.walk.resume()
            }
            let Some((ticket, request)) = self.walk.next_read() else { return };
            shared.out.read(&shared.ctx, ticket.side, request, ReadFor::Walk(ticket));
        }
    }
}
