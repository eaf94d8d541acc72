//! Chooses the next commit during streaming: a repair, the primary's changes, or only the checkpoint.

use etcd_sync_core::link::history::Witness;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::PrimaryRevision;

use super::Streaming;
use super::name_conflicts::BatchReadiness;
use crate::batch::{Batch, Write};
use crate::commit::Changes;
use crate::context::Context;
use crate::manifest;
use crate::output::Output;
use crate::pipeline::are_independent_puts;
use crate::shared::Shared;
use crate::standby::StandbyState;

/// Interval at which the checkpoint's `seen` advances while only the standby changes.
const SEEN_INTERVAL_MS: u64 = 60_000;

/// The pipeline is drained at this interval, because repairs and state updates cannot be pipelined.
const DRAIN_INTERVAL_MS: u64 = 50;

impl Streaming {
    /// Starts the reads and the commit that are due.
    pub(crate) fn advance(&mut self, shared: &mut Shared) {
        shared.classifier().recheck_filtered_dependents(self.deletion_repair.keys());
        for key in std::mem::take(&mut shared.standby.dependents_to_recheck) {
            self.deletion_repair.recheck(&key, shared.ctx.now.ms);
        }
        if shared.schema.kinds_known {
            self.deletion_repair.try_begin_round(&shared.ctx, &mut shared.out);
            self.dependents.try_begin(&shared.ctx, &shared.standby.ledger, &mut shared.out);
        }
        self.advance_audit(&shared.ctx, &shared.standby, &mut shared.out);
        if !shared.pipeline.in_flight.is_empty() {
            if shared.ctx.now.ms < self.drained_ms + DRAIN_INTERVAL_MS
                && self.deferred.is_none()
                && shared.pipeline.can_pipeline(&shared.ctx, &shared.standby, &shared.schema.skew)
            {
                self.try_commit_batch(shared);
            }
            return;
        }
        self.drained_ms = shared.ctx.now.ms;
        if (self.name_conflicts.is_clearing() || !self.try_commit_repair(shared))
            && !self.try_commit_batch(shared)
            && !self.brake.try_delete_approval(shared)
        {
            self.try_move_checkpoint(shared);
        }
    }

    /// Commits the next due repair. The order is stale copies, edited keys, deleted keys, then surplus dependents.
    fn try_commit_repair(&mut self, shared: &mut Shared) -> bool {
        let saved = shared.losses.saved;
        let repair = &mut shared.repair();
        let changes = repair.next_stale().or_else(|| repair.next_changes(self.tracker.seen(), saved));
        let changes = changes.or_else(|| self.deletion_repair.next_changes(repair));
        let changes = changes.or_else(|| self.dependents.next_changes(repair.ctx, repair.standby));
        let Some(changes) = changes else { return false };
        shared.committer().commit_writes(changes);
        true
    }

    /// Commits the next ledger entries or batch of changes. Returns whether a transaction was sent.
    fn try_commit_batch(&mut self, shared: &mut Shared) -> bool {
        let seen = if self.name_conflicts.is_clearing() {
            // Skip the ledger, so that the batch directly follows the deletion of conflicting objects.
            shared.standby.checkpoint.seen
        } else {
            match shared.committer().try_commit_ledger(self.tracker.seen()) {
                Some(seen) => seen,
                None => return true,
            }
        };
        let is_pipelined = !shared.pipeline.in_flight.is_empty();
        let Shared { standby, feed, .. } = &*shared;
        let is_independent = || {
            self.name_conflicts.has_no_queued_creations(standby) && are_independent_puts(standby, feed.batcher.writes())
        };
        if self.brake.blocks_writes(feed) || (is_pipelined && !is_independent()) {
            return false;
        }
        let Some(mut batch) = self.deferred.take().or_else(|| self.take_batch(shared)) else { return false };
        let must_wait = self.must_wait_for_tracker(shared, &batch);
        let readiness =
            if must_wait { BatchReadiness::Pending } else { self.name_conflicts.clear(&mut shared.committer()) };
        if readiness != BatchReadiness::Ready {
            self.deferred = Some(batch);
            return readiness == BatchReadiness::Clearing;
        }
        let compares = self.name_conflicts.on_sent(&batch);
        for write in &batch.writes {
            self.deletion_repair.on_written(write.key());
            // The object may have joined a workload cluster since its change was classified.
            let is_deletion = matches!(write, Write::Delete { .. } | Write::DeleteWaiting { .. });
            if is_deletion && shared.schema.kinds.platform.is_workload(write.key()) {
                self.deletion_repair.recheck(write.key(), shared.ctx.now.ms);
            }
        }
        let received =
            if shared.feed.batcher.is_empty() { shared.out.stats.received_revision } else { PrimaryRevision::MAX };
        let ahead = shared.pipeline.last_sent().map_or(&shared.standby.checkpoint, |last| &last.checkpoint);
        let last_event = shared.history.identity.witness_at(batch.revision, received);
        let witness = match (batch.offset, last_event, batch.last.take()) {
            (0, Some(last), _) => Some(last.clone()),
            (_, _, Some((revision, write))) => {
                let value = write.value().map(|value| &value[..]);
                Witness::new(write.key(), revision, value, true).or_else(|| previous_witness(ahead))
            }
            _ => ahead.witness.clone(),
        };
        self.moved_ms = shared.ctx.now.ms;
        let witness = shared.feed.adjust_for_filtered_changes(witness);
        let changes = std::mem::take(&mut batch.changes);
        let manifest = manifest::describe(&shared.standby, &mut shared.feed.heads, changes);
        shared.committer().commit_batch(batch, witness, seen, Changes { compares, manifest, ..Changes::default() });
        true
    }

    fn take_batch(&mut self, shared: &mut Shared) -> Option<Batch> {
        let Shared { ctx, standby, feed, out, .. } = shared;
        // Skip complete revisions without writes, such as those of Leases and Events. The periodic checkpoint covers
        // them.
        let is_needed = |batch: &Batch| !batch.writes.is_empty() || batch.offset + standby.checkpoint.offset > 0;
        feed.batcher.list_changes(ctx.config.undo_log);
        let batch = feed.batcher.next(ctx.config.limits, |write| standby.ops_max(write)).filter(is_needed)?;
        self.name_conflicts.on_taken(ctx, standby, out, &batch);
        Some(batch)
    }

    /// Defers a refused batch until the keys that it expects to be absent have been read.
    pub(crate) fn on_batch_refused(&mut self, ctx: &Context, out: &mut Output) {
        self.deferred = self.name_conflicts.on_refused(ctx, out);
    }

    /// Periodically advances the checkpoint while there is no data to write.
    fn try_move_checkpoint(&mut self, shared: &mut Shared) {
        let idle_ms = shared.ctx.now.ms - shared.pipeline.last_commit_ms.min(shared.ctx.now.ms);
        let received = shared.out.stats.received_revision;
        let seen = self.tracker.seen();
        let primary_moved = received > shared.standby.checkpoint.revision
            && shared.ctx.now.ms - self.moved_ms >= shared.ctx.config.checkpoint_interval_ms;
        // Ignore the synchronizer's own last write, or an idle pair would write forever.
        let standby_moved = (seen > shared.pipeline.last_commit_revision && idle_ms >= SEEN_INTERVAL_MS)
            || (self.is_checkpoint_requested && seen > shared.standby.checkpoint.seen)
            || (self.is_seen_outdated(&shared.standby) && idle_ms >= shared.ctx.config.checkpoint_interval_ms);
        let is_idle = shared.is_idle() && self.is_idle() && shared.standby.are_lists_written();
        if is_idle && (primary_moved || standby_moved) {
            let revision = received.max(shared.standby.checkpoint.revision);
            let last_event = shared.history.identity.witness_at(revision, received);
            let witness = shared
                .feed
                .adjust_for_filtered_changes(last_event.or(shared.standby.checkpoint.witness.as_ref()).cloned());
            self.moved_ms = shared.ctx.now.ms;
            self.is_checkpoint_requested = false;
            let checkpoint = Checkpoint { revision, offset: 0, seen, witness, ..shared.standby.checkpoint.clone() };
            shared.committer().commit_checkpoint(checkpoint, Changes::default());
        } else if is_idle && let Some(ops) = shared.history.take_due_ops(&shared.ctx, &shared.standby.checkpoint) {
            shared.committer().commit(Changes { ops, ..Changes::default() });
        }
    }

    /// Whether `seen` can now advance past the end of a copy. Until it does, a new session needs history that may soon
    /// be compacted.
    fn is_seen_outdated(&self, standby: &StandbyState) -> bool {
        self.is_after_copy
            && standby.checkpoint.seen < self.start_revision
            && self.tracker.seen() >= self.start_revision
    }

    /// Whether the batch has a deletion for which the ledger of local keys is not up to date yet.
    fn must_wait_for_tracker(&self, shared: &Shared, batch: &Batch) -> bool {
        let is_delete = |write: &Write| shared.standby.deletes_copy(write);
        let is_local = |write: &Write| is_delete(write) && shared.standby.ledger.contains(write.key());
        // Keys that were created while the standby was not watched are not in the ledger yet.
        (self.tracker.seen() < shared.pipeline.last_commit_revision && batch.writes.iter().any(is_local))
            || (self.tracker.seen() < self.start_revision && batch.writes.iter().any(is_delete))
    }
}

/// The previous witness, marked as not the last change. It is used if the last change cannot be a witness.
fn previous_witness(checkpoint: &Checkpoint) -> Option<Witness> {
    checkpoint.witness.clone().map(|witness| Witness { last: false, ..witness })
}
