//! The copy stage. It reads pages of the primary at its newest revision, compares them with the standby, and writes the
//! differences in concurrent transactions.
//!
//! The primary is watched from before the first page. Watched changes are applied in order, once the earlier pages are
//! written. A change of a key that has not been read yet is dropped, because its page will be newer, or goes into the
//! [`Overlay`] if that page is in flight. The copy therefore needs no long-lived snapshot, and converges despite
//! compactions.
//!
//! The order is volumes (which wait), CRDs, namespaces, then the rest. Owners and dependents are buffered in
//! [`Families`]. They are written family by family, owners first, when all pages are read or the buffer is full.

mod ancestors;
mod order;
mod overlay;
mod pages;
mod pending;
mod release;
mod send;
mod settle;

use bytes::Bytes;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

pub(super) use self::order::ranges;
use self::pending::PendingChanges;
use etcd_sync_core::etcd::kv::{Event, KeyValue};
use etcd_sync_core::etcd::request::Page;
use etcd_sync_core::link::history::Recent;
use etcd_sync_core::link::provenance::Origin;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::waiting::{WaitUntil, kind_of};
use etcd_sync_core::scope::content;
use etcd_sync_core::walk::{Chunk, Joined, PageBudget, ReadTicket, Walk, WalkOptions, join};

use self::ancestors::Ancestors;
use self::overlay::Overlay;
use self::pages::Pages;
use self::release::OwnerReads;
use self::send::Outbox;
use super::classify::{ValueAction, member, take_page};
use super::output::ReadFor;
use super::schema::CRDS_PER_READ;
use super::shared::Shared;
use super::transition::{CopyFindings, NextStage};
use super::{Ended, ReadFailure, SessionConfig};
use crate::batch::{Batcher, LiveAction, Write};
use crate::families::Families;

/// Number and size of the primary's pages in flight. Together they keep a nearby primary and the standby busy.
const LANES: usize = 9;
const PAGE_BYTES: usize = 1024 * 1024;

/// Maximum number of further pages for a distant primary. Memory allows no more, because each page can be three
/// times as large as expected.
const EXTRA_LANES_MAX: usize = 4;

/// Maximum size of the values that are read but not sent yet.
const PUTS_QUEUED_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Default size of the family buffer. When it is full, the oldest families are written.
pub const BUFFERED_BYTES_MAX: usize = 12 * 1024 * 1024;

/// Default number of keys above which a range is copied in parts. It matches one page of the sweep.
pub const PART_KEYS_MAX: u64 = 5_000;

/// The reads that a copy may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reading {
    Both,
    /// Read only the primary, because watched changes are about to be applied. The pages are compared later.
    Primary,
    /// Only finish the requested pages, so that the full overlay can be dropped.
    Standby,
}

/// State of the copy stage.
#[derive(Debug)]
pub(super) struct Copying {
    findings: CopyFindings,
    walk: Walk,
    /// The primary's watch has been established. The copy cannot end before that. Pages can be read earlier, because no
    /// page is older than the watch's start revision.
    pub(super) is_watching: bool,
    pending: PendingChanges,
    overlay: Overlay,
    reading: Reading,
    pages: Pages,
    newest_page: PrimaryRevision,
    /// All changes up to this revision are applied or buffered.
    applied_revision: PrimaryRevision,
    /// The target revision while changes are applied between pages.
    apply_target_revision: Option<PrimaryRevision>,
    outbox: Outbox,
    /// A transaction has an unknown outcome. The checkpoint must be rewritten first, so that the fence rejects a late
    /// arrival.
    has_unknown_outcome: bool,
    families: Families,
    ancestors: Ancestors,
    owners: OwnerReads,
    /// All buffered families must be written before the walk continues.
    release_due: bool,
    /// All pages are read. Later changes are not buffered, because they already arrive in the right order.
    complete: bool,
}

impl Copying {
    /// Starts the copy. The watch starts at the primary's current revision, not at the checkpoint.
    pub(super) fn begin(shared: &mut Shared) -> Self {
        let from = shared.feed.primary_revision + 1;
        shared.history.identity.recent = Recent::default();
        shared.classifier().forget_all_filtered();
        shared.feed.batcher = Batcher::resume(from - 1, 0);
        shared.out.stats.received_revision = from - 1;
        shared.out.watch(&shared.ctx, Side::Primary, from.get());
        let (ranges, ordered_ranges) = ranges(&shared.ctx.scope, &shared.standby);
        let options = WalkOptions {
            prefetch: true,
            lanes: LANES,
            // A rate limit is charged when a page arrives, so more pages in flight would exceed it further.
            extra_lanes_max: if shared.ctx.config.copy_bytes_per_second == 0 { EXTRA_LANES_MAX } else { 0 },
            part_keys_max: shared.ctx.config.part_keys_max,
            ordered_ranges,
            initial_budget: shared.pacing.page_budget,
            page_bytes_max: shared.pacing.reads.step(PAGE_BYTES),
            ..WalkOptions::new(Side::Primary)
        };
        let mut walk = Walk::new(&ranges, options);
        // Use range streams only without a low rate limit, because a stream arrives in bursts that would exceed it.
        if shared.ctx.config.range_stream && options.page_bytes_max == PAGE_BYTES {
            walk.use_streams();
        }
        Copying {
            findings: CopyFindings::default(),
            walk,
            is_watching: false,
            pending: PendingChanges::default(),
            overlay: Overlay::default(),
            reading: Reading::Both,
            pages: Pages::default(),
            newest_page: PrimaryRevision::ZERO,
            applied_revision: from - 1,
            apply_target_revision: None,
            outbox: Outbox::default(),
            has_unknown_outcome: false,
            families: Families::default(),
            ancestors: Ancestors::default(),
            owners: OwnerReads::default(),
            release_due: false,
            complete: false,
        }
    }

    /// Whether there is room for more events of the primary.
    pub(super) fn wants_events(&self) -> bool {
        self.pending.has_room()
    }

    /// Queues the primary's events until the earlier pages are written.
    pub(super) fn on_events(&mut self, shared: &mut Shared, events: Vec<Event>, complete: bool) {
        shared.update_received_from(&events, complete);
        self.pending.push(events, complete, shared.ctx.now.ms);
    }

    /// Reopens the watch where it failed, if possible, because a copy is expensive to repeat.
    pub(super) fn on_watch_closed(&mut self, shared: &mut Shared) -> Result<(), Ended> {
        if !self.pending.forget_partial_revision(shared.feed.batcher.revision()) {
            return Err(Ended::WATCH_BROKE);
        }
        shared.out.watch(&shared.ctx, Side::Primary, (shared.out.stats.received_revision + 1).get());
        Ok(())
    }

    pub(super) fn page_budget(&self) -> PageBudget {
        self.walk.budget()
    }

    pub(super) fn on_page(
        &mut self,
        shared: &mut Shared,
        ticket: ReadTicket,
        result: Result<Page, ReadFailure>,
    ) -> Result<(), Ended> {
        if let (Side::Primary, Ok(page)) = (ticket.side, &result) {
            self.findings.key_sets.detect_leases(&shared.ctx.scope, &page.kvs);
        }
        match take_page(&shared.ctx.scope, &mut self.walk, ticket, result)? {
            Some(chunk) => self.on_chunk(shared, chunk),
            None => Ok(()),
        }
    }

    fn on_chunk(&mut self, shared: &mut Shared, mut chunk: Chunk) -> Result<(), Ended> {
        self.newest_page = self.newest_page.max(self.overlay.update(&mut chunk, self.applied_revision));
        if let Some(newest) = chunk.lead.iter().max_by_key(|kv| kv.mod_revision) {
            self.findings.update_newest(&newest.key, PrimaryRevision(newest.mod_revision), Some(&newest.value));
        }
        shared.history.identity.recent.sample_page(chunk.lead.iter());
        self.pages.add(chunk.range.clone(), PrimaryRevision(chunk.lead_revision));
        self.findings.key_sets.add(&chunk.range, &chunk.lead, shared.ctx.config.part_keys_max);
        let done = self.finish_read_ahead(&chunk);
        shared.loss_counter().on_surplus_waiting(&chunk.range, &chunk.lead)?;
        for joined in join(chunk) {
            match joined {
                Joined::Lead(kv) | Joined::Both(kv, _) if done.contains(&kv.key) => {}
                Joined::Lead(kv) => self.on_difference(shared, kv, None)?,
                Joined::Both(primary, standby)
                    if primary.value != standby.value
                        // Even an equal object must start to wait if it or its owner was deferred after the last copy.
                        || shared.ctx.scope.has_kubernetes() =>
                {
                    self.on_difference(shared, primary, Some(&standby))?;
                }
                Joined::Both(primary, _) => {
                    shared.out.stats.equal += 1;
                    shared.schema.learn_kind(&shared.ctx, &primary);
                }
                Joined::Follow(standby) => {
                    shared.loss_counter().on_surplus(&standby)?;
                    self.move_volume_to_waiting(shared, &standby);
                }
            }
        }
        if self.walk.has_ended_ordered_range() {
            self.outbox.enqueue_barrier();
            // A CRD or namespace with an owner is buffered, but must be written before its contents.
            self.release_due |= !self.families.is_empty();
        }
        self.release_settled(shared);
        Ok(())
    }

    /// Handles a value that may differ on the standby. It is queued, or buffered if it belongs to a family.
    fn on_difference(&mut self, shared: &mut Shared, kv: KeyValue, standby: Option<&KeyValue>) -> Result<(), Ended> {
        let action = shared.classifier().classify_content(&kv)?;
        if matches!(action, ValueAction::Filtered | ValueAction::LeavesScope)
            && shared.standby.waiting.contains(&kv.key)
        {
            shared.loss_counter().on_waiting_replaced(&kv)?;
            self.outbox.enqueue(vec![Write::DeleteWaiting { key: Bytes::copy_from_slice(&kv.key) }]);
        }
        let is_synchronized = |standby| shared.standby.is_synchronized(&shared.ctx, Some(&kv), standby);
        let header = match action {
            ValueAction::Write(_) if standby.is_some_and(|standby| standby.value == kv.value) => {
                shared.out.stats.equal += 1;
                return Ok(());
            }
            ValueAction::Write(header) => header,
            ValueAction::Waits(header) => {
                self.ancestors.add(&kv.key, header.as_ref().map_or(&[], |header| &header.owners));
                return self.on_waiting(shared, &kv, standby);
            }
            ValueAction::LeavesScope if standby.is_some() => {
                self.findings.leaving_scope.insert(Bytes::copy_from_slice(&kv.key));
                return standby.map_or(Ok(()), |standby| shared.loss_counter().on_surplus(standby));
            }
            ValueAction::Paused if standby.is_none_or(is_synchronized) => return Ok(()),
            ValueAction::Filtered | ValueAction::Paused if standby.is_some() => {
                // Record the standby's object as local, so that a deletion on the primary does not remove it.
                shared.standby.ledger.add(kv.key, StandbyRevision::ZERO, StandbyRevision::ZERO);
                return shared.standby.check_limits();
            }
            ValueAction::Filtered | ValueAction::Paused | ValueAction::LeavesScope => return Ok(()),
        };
        shared.loss_counter().on_overwrite(&kv, standby)?;
        shared.loss_counter().on_waiting_replaced(&kv)?;
        match header.and_then(|header| member(&shared.ctx.scope, &kv, &header)) {
            Some(member) => {
                self.ancestors.add(&member.key, &member.owners);
                self.families.buffer(member);
            }
            None => self.outbox.enqueue_put(&kv),
        }
        Ok(())
    }

    /// Queues a waiting value, unless the standby already has it. A live synchronized copy, left by an earlier release
    /// or from the cluster's time as primary, is deleted in the same write. The sweep classifies any other live object.
    fn on_waiting(&mut self, shared: &mut Shared, kv: &KeyValue, standby: Option<&KeyValue>) -> Result<(), Ended> {
        let live = match standby {
            Some(standby) if shared.standby.is_synchronized(&shared.ctx, Some(kv), standby) => LiveAction::Delete,
            // Delete even a local object. For example, the standby's own autoscaler would scale the copied workload.
            Some(_) if shared.ctx.scope.is_removable(&kv.key) => LiveAction::Delete,
            Some(standby) => {
                let key = &standby.key;
                if shared.standby.origins.revision_bounds.origin(false, standby) == Origin::Local {
                    shared.standby.origins.local_volumes.insert(Bytes::copy_from_slice(key));
                }
                self.findings.leaving_scope.insert(Bytes::copy_from_slice(key));
                LiveAction::Keep
            }
            None => LiveAction::Keep,
        };
        if live == LiveAction::Delete {
            // Replacing an equal value loses nothing.
            shared.loss_counter().on_overwrite(kv, standby.filter(|standby| standby.value != kv.value))?;
        } else if shared.standby.waiting.get(&kv.key).is_some_and(|entry| entry.has_value(&kv.value)) {
            shared.out.stats.equal += 1;
            return Ok(());
        }
        shared.loss_counter().on_waiting_replaced(kv)?;
        self.enqueue_waiting(kv, live);
        shared.standby.check_limits()
    }

    /// Moves a live, synchronized, surplus volume to the waiting objects until the sweep handles it. If it were live
    /// when its claim is deleted, the standby's driver would destroy storage that may be in use.
    fn move_volume_to_waiting(&mut self, shared: &mut Shared, standby: &KeyValue) {
        let is_volume = kind_of(&shared.ctx.scope, &standby.key) == Some(WaitUntil::Promotion);
        if is_volume && shared.standby.is_synchronized(&shared.ctx, None, standby) {
            shared.losses.on_moved_to_waiting(&standby.key);
            self.enqueue_waiting(standby, LiveAction::Delete);
        }
    }

    fn enqueue_waiting(&mut self, kv: &KeyValue, live: LiveAction) {
        let key = Bytes::copy_from_slice(&kv.key);
        let value = Bytes::copy_from_slice(&kv.value);
        self.outbox.enqueue(vec![Write::Wait { key, value, live }]);
    }

    /// Applies watched changes when they are due, starts further reads, and sends queued writes.
    pub(super) fn advance(&mut self, shared: &mut Shared) -> Result<NextStage, Ended> {
        let must_settle =
            self.pending.is_due(shared.ctx.now.ms) || self.is_full(&shared.ctx.config) || self.release_due;
        shared.out.stats.copied = self.walk.progress();
        if self.reading == Reading::Both && (must_settle || self.walk.finished()) {
            self.reading = Reading::Primary;
        }
        let quiet = !self.outbox.has_writes() && !self.owners.has_pending() && shared.pipeline.in_flight.is_empty();
        if quiet
            && self.is_walk_paused()
            && let Some(next) = self.apply_pending_changes(shared)?
        {
            if matches!(next, NextStage::Stay) {
                self.read_ahead(shared);
            }
            return Ok(next);
        }
        self.read_ahead(shared);
        self.commit_puts(shared);
        Ok(NextStage::Stay)
    }

    /// Whether the walk yields no more chunks until the pending changes are applied.
    fn is_walk_paused(&self) -> bool {
        match self.reading {
            Reading::Both => false,
            Reading::Primary => !self.walk.awaits_chunk(),
            Reading::Standby => self.walk.is_idle(),
        }
    }

    fn is_full(&self, config: &SessionConfig) -> bool {
        self.families.bytes() >= config.buffered_bytes_max
    }

    fn read_ahead(&mut self, shared: &mut Shared) {
        // The buffer can exceed its limit: no family is released while the watch lags, but a full overlay forces the
        // requested pages to be buffered.
        let is_overfull = self.applied_revision < self.newest_page
            && self.families.bytes() / 3 > shared.ctx.config.buffered_bytes_max / 2;
        if self.reading == Reading::Standby || self.release_due || is_overfull {
            self.walk.pause();
        } else {
            self.walk.resume();
        }
        let takes_chunks = self.reading != Reading::Primary && self.outbox.bytes() < PUTS_QUEUED_BYTES_MAX;
        let next = if takes_chunks { Walk::next_read } else { Walk::next_lead_read };
        while shared.pacing.reads.allows(shared.ctx.now.ms)
            && let Some((ticket, mut request)) = next(&mut self.walk)
        {
            // The walk does not know the size of CRDs before their first page, and etcd sends all of an oversized one.
            if shared.ctx.scope.split(&request.range.start).is_some_and(|(_, start)| start == content::CRDS.as_bytes())
            {
                request.limit = request.limit.min(CRDS_PER_READ);
            }
            shared.out.read(&shared.ctx, ticket.side, request, ReadFor::Walk(ticket));
        }
    }
}
