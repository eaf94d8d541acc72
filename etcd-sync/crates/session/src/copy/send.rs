//! Packs the writes of a copy into concurrent transactions.

use std::collections::VecDeque;

use bytes::BytesMut;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Op;

use super::Copying;
use crate::batch::{BatchLimits, Write};
use crate::commit::{Changes, copy_limits};
use crate::context::Context;
use crate::flight::{PendingCommit, Puts};
use crate::losses::{LossTally, save_op};
use crate::shared::Shared;
use crate::standby::StandbyState;

/// Maximum size of the data in flight. It is enough to keep the standby busy, but small, because each transaction is in
/// memory twice.
const IN_FLIGHT_BYTES_MAX: usize = 3 * 1024 * 1024;

/// Size of the memory blocks that queued puts share. Puts are sent in order, so each block is soon freed as a whole.
const BLOCK_BYTES: usize = 64 * 1024;

#[derive(Debug)]
enum Queued {
    /// Writes that belong in one transaction, possibly with others.
    Group(Vec<Write>),
    /// A barrier: all earlier writes must be committed first.
    Barrier,
}

/// The queue of a copy's writes.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    queue: VecDeque<Queued>,
    bytes: usize,
    written: u64,
    block: BytesMut,
}

impl Outbox {
    pub(super) fn enqueue(&mut self, writes: Vec<Write>) {
        self.bytes += writes.iter().map(Write::size_bytes).sum::<usize>();
        self.queue.push_back(Queued::Group(writes));
    }

    /// Copies the key and value, because a slice would keep its whole page in memory.
    pub(super) fn enqueue_put(&mut self, kv: &KeyValue) {
        let bytes = kv.key.len() + kv.value.len();
        if self.block.capacity() < bytes {
            self.block = BytesMut::with_capacity(if bytes > BLOCK_BYTES / 8 { bytes } else { BLOCK_BYTES });
        }
        let [key, value] = [&kv.key, &kv.value].map(|part| {
            self.block.extend_from_slice(part);
            self.block.split().freeze()
        });
        self.enqueue(vec![Write::Put { key, value }]);
    }

    pub(super) fn enqueue_barrier(&mut self) {
        if !matches!(self.queue.back(), Some(Queued::Barrier)) {
            self.queue.push_back(Queued::Barrier);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn has_writes(&self) -> bool {
        self.queue.iter().any(|queued| matches!(queued, Queued::Group(_)))
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Number of keys sent.
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    /// Returns the writes of a failed transaction to the front of the queue, as one group.
    fn requeue(&mut self, writes: Vec<Write>) {
        self.written -= writes.len() as u64;
        self.bytes += writes.iter().map(Write::size_bytes).sum::<usize>();
        self.queue.push_front(Queued::Group(writes));
    }

    /// Whether a transaction can be filled.
    fn fills_transaction(&self, limits: BatchLimits) -> bool {
        self.queue.len() >= limits.ops || self.bytes >= limits.bytes
    }

    /// Whether a barrier blocks the queue. Removes leading barriers if nothing is in flight.
    fn must_wait(&mut self, has_in_flight: bool) -> bool {
        while let Some(Queued::Barrier) = self.queue.front() {
            if has_in_flight {
                return true;
            }
            self.queue.pop_front();
        }
        false
    }

    /// Takes the writes that fit into one transaction, with their operations on data and ledgers.
    fn take(
        &mut self,
        ctx: &Context,
        standby: &StandbyState,
        losses: &mut LossTally,
        ops_max: usize,
    ) -> (Vec<Op>, Puts) {
        let limits = copy_limits(ctx);
        let mut puts = Puts { sent_ms: ctx.now.ms, writes: Vec::with_capacity(ops_max), ..Puts::default() };
        let mut ops = Vec::with_capacity(ops_max + 1);
        let mut bytes = 0;
        while let Some(Queued::Group(next)) = self.queue.front_mut() {
            let cost = |write: &Write| standby.ops_max(write) + losses.save_cost(write.key()).0;
            let size = |write: &Write| write.size_bytes() + losses.save_cost(write.key()).1;
            let group_ops: usize = next.iter().map(cost).sum();
            let group_bytes: usize = next.iter().map(size).sum();
            if !puts.writes.is_empty() && (ops.len() + group_ops > ops_max || bytes + group_bytes > limits.bytes) {
                break;
            }
            let rest = if group_ops > limits.ops {
                next.split_off(count_fitting_writes(next, limits.ops, cost))
            } else {
                Vec::new()
            };
            for write in next.drain(..) {
                bytes += write.size_bytes() + losses.save_cost(write.key()).1;
                self.bytes -= write.size_bytes();
                puts.bytes += write.size_bytes();
                if let Some(value) = losses.take_save(write.key()) {
                    ops.push(save_op(ctx, write.key(), value.clone()));
                    puts.saves.push((write.key().clone(), value));
                }
                ops.extend(standby.ops(ctx, &write));
                puts.writes.push(write);
            }
            self.queue.pop_front();
            if !rest.is_empty() {
                self.queue.push_front(Queued::Group(rest));
                self.queue.push_front(Queued::Barrier);
            }
        }
        self.written += puts.writes.len() as u64;
        (ops, puts)
    }
}

/// Number of leading writes that fit into one transaction. A group must be split if ledger entries have made it too
/// large.
fn count_fitting_writes(group: &[Write], ops_max: usize, cost: impl Fn(&Write) -> usize) -> usize {
    let mut left = ops_max;
    let fits = |write: &&Write| {
        let cost = cost(write);
        let fits = cost <= left;
        left = left.saturating_sub(cost);
        fits
    };
    group.iter().take_while(fits).count().max(1)
}

impl Copying {
    /// Requeues a transaction that failed or has an unknown outcome. In the latter case, the checkpoint is rewritten
    /// first, so that the original cannot arrive late and overwrite newer values.
    pub(crate) fn on_puts_failed(&mut self, shared: &mut Shared, puts: Puts, unknown: bool) {
        shared.pacing.window.on_failure(puts.sent_ms, shared.ctx.now.ms);
        shared.losses.saves.extend(puts.saves);
        self.outbox.requeue(puts.writes);
        self.has_unknown_outcome |= unknown;
    }

    /// Sends the queued writes. While more pages are expected, only full transactions are sent.
    pub(super) fn commit_puts(&mut self, shared: &mut Shared) {
        if shared.losses.waiting.read_wanted(&shared.ctx, &mut shared.out) {
            return;
        }
        let is_full = self.is_full(&shared.ctx.config);
        let walk = &self.walk;
        if shared.pipeline.moves_checkpoint() || (self.has_unknown_outcome && !shared.pipeline.in_flight.is_empty()) {
            return;
        }
        if std::mem::take(&mut self.has_unknown_outcome) {
            return shared.committer().commit(Changes::default());
        }
        while !self.outbox.must_wait(!shared.pipeline.in_flight.is_empty()) {
            let due = self.outbox.fills_transaction(copy_limits(&shared.ctx))
                || walk.is_idle()
                || self.is_walk_paused()
                || self.complete
                || is_full;
            let in_flight = &shared.pipeline.in_flight;
            let bytes_in_flight = || in_flight.values().map(PendingCommit::bytes).sum::<usize>();
            let is_busy = || in_flight.len() >= shared.pacing.window.size() || bytes_in_flight() >= IN_FLIGHT_BYTES_MAX;
            if self.outbox.is_empty() || !due || is_busy() || !shared.pacing.writes.allows(shared.ctx.now.ms) {
                return;
            }
            let ops_max = shared.pacing.writes.step(copy_limits(&shared.ctx).ops);
            // Each transaction needs one operation for the marker. A put of a local key needs another for the ledger.
            let (mut ops, puts) = self.outbox.take(&shared.ctx, &shared.standby, &mut shared.losses, ops_max);
            let (done, total) = walk.progress();
            let mark = format!("{{\"done\":{done},\"total\":{total},\"at_ms\":{}}}", shared.ctx.now.unix_ms);
            ops.push(Op::Put { key: shared.ctx.fence.keys.copied.clone(), value: mark.into(), lease: 0 });
            let txn = shared.ctx.fence.txn(shared.standby.checkpoint_value.as_ref(), ops);
            shared.committer().send(txn, PendingCommit::Puts(puts));
        }
    }
}
