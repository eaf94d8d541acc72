//! The state that outlives a stage, in groups, and the handlers that borrow several groups for one call.

use std::sync::Arc;

use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;

use super::batch::Write;
use super::classify::Classifier;
use super::commit::{Changes, Committer, copy_limits};
use super::context::Context;
use super::feed::PrimaryFeed;
use super::foreign::RepairHandler;
use super::history::HistoryState;
use super::losses::{LossCounter, LossPolicy, LossTally, save_op};
use super::output::Output;
use super::pipeline::Pipeline;
use super::schema::Schema;
use super::standby::StandbyState;
use super::throttle::CopyPacing;
use super::{SessionConfig, Start, Trust};

/// Owner of the state that all stages share. Nothing in it depends on the current stage.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) ctx: Context,
    pub(super) out: Output,
    pub(super) standby: StandbyState,
    pub(super) pacing: CopyPacing,
    pub(super) feed: PrimaryFeed,
    pub(super) pipeline: Pipeline,
    pub(super) schema: Schema,
    pub(super) history: HistoryState,
    pub(super) losses: LossTally,
}

impl Shared {
    pub(super) fn new(
        config: SessionConfig,
        scope: Arc<Scope>,
        mut start: Start,
        checkpoint: Checkpoint,
        trust: Trust,
    ) -> Self {
        let history = HistoryState::new(&start, &checkpoint, trust);
        let standby = StandbyState::new(&scope, &mut start, checkpoint);
        start.carried.kinds.platform = std::mem::take(&mut start.platform);
        start.carried.kinds.filtered_owners = std::mem::take(&mut start.filtered_owners);
        Shared {
            losses: LossTally::new(start.history.saved, std::mem::take(&mut start.overwrites)),
            history,
            pipeline: Pipeline::new(start.standby_revision),
            feed: PrimaryFeed::new(&start, &standby.checkpoint),
            pacing: CopyPacing::new(&config, start.carried.page_budget, start.now.ms),
            out: Output::default(),
            standby,
            schema: Schema { kinds: start.carried.kinds, kinds_known: start.carried.kinds_known, skew: start.skew },
            ctx: Context { config, scope, fence: start.fence, pods: start.guards.rules, now: start.now },
        }
    }

    pub(super) fn committer(&mut self) -> Committer<'_> {
        let Shared { ctx, standby, pipeline, schema, pacing, out, .. } = self;
        Committer { ctx, standby, pipeline, skew: &mut schema.skew, copy_writes: &mut pacing.writes, out }
    }

    pub(super) fn classifier(&mut self) -> Classifier<'_> {
        Classifier { ctx: &self.ctx, standby: &mut self.standby, schema: &mut self.schema, out: &mut self.out }
    }

    pub(super) fn loss_policy(&self) -> LossPolicy<'_> {
        LossPolicy { ctx: &self.ctx, standby: &self.standby, history: &self.history }
    }

    pub(super) fn loss_counter(&mut self) -> LossCounter<'_> {
        let Shared { ctx, standby, history, losses, out, .. } = self;
        LossCounter { policy: LossPolicy { ctx, standby, history }, tally: losses, stats: &mut out.stats }
    }

    pub(super) fn repair(&mut self) -> RepairHandler<'_> {
        RepairHandler { ctx: &self.ctx, standby: &mut self.standby, schema: &mut self.schema, out: &mut self.out }
    }

    /// Updates the position of the primary's watch for a message of events.
    pub(super) fn update_received_from(&mut self, events: &[Event], complete: bool) {
        self.out.stats.events += events.len() as u64;
        self.history.identity.on_events(events, complete);
        self.feed.revision_complete = complete;
        if let Some(last) = events.last() {
            self.out.update_received(if complete {
                PrimaryRevision(last.revision())
            } else {
                PrimaryRevision(last.revision() - 1)
            });
        }
    }

    /// Whether no change is queued and no commit is in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.pipeline.in_flight.is_empty() && self.feed.batcher.is_empty()
    }

    /// Commits the next ledger entries or queued changes during a copy, and returns whether there were any. Requires
    /// that no commit is in flight.
    pub(super) fn try_commit_batch(&mut self) -> bool {
        if self.losses.waiting.read_wanted(&self.ctx, &mut self.out) {
            return true;
        }
        // `seen` must not advance until the sweep has checked all keys.
        let watched = self.standby.checkpoint.seen;
        let Some(seen) = self.committer().try_commit_ledger(watched) else { return true };
        let Shared { ctx, standby, feed, losses, .. } = self;
        let limits = copy_limits(ctx);
        // A write with a value to save takes a whole transaction, because the batcher does not count that value's bytes.
        let cost = |write: &Write| {
            if losses.value_to_save(write.key()).is_some() { limits.ops } else { standby.ops_max(write) }
        };
        let Some(batch) = feed.batcher.next(limits, cost) else { return false };
        let replaces = |write: &&Write| standby.changes_live(write) || losses.waiting.value(write.key()).is_some();
        let replaced = batch.writes.iter().filter(replaces).map(Write::key);
        let ops = replaced.filter_map(|key| Some(save_op(ctx, key, losses.value_to_save(key)?.clone()))).collect();
        // Changes that pages already contain were skipped, so the last change of this batch cannot be the witness.
        self.committer().commit_batch(batch, None, seen, Changes { ops, ..Changes::default() });
        true
    }
}
