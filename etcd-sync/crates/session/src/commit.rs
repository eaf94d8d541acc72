//! Building and sending the transactions of a session.

use bytes::Bytes;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::history::Witness;
use etcd_sync_core::link::paused::Skew;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_undo_log::Manifest;
use foldhash::HashSet;

use super::context::Context;
use super::flight::{self, PendingCommit, PipelinedCommit, Purpose, Sent};
use super::output::Output;
use super::pipeline::Pipeline;
use super::standby::StandbyState;
use super::throttle::Throttle;
use super::{Effect, Note, manifest};
use crate::batch::{Batch, BatchLimits, Write};

/// Maximum number of ledger changes per transaction.
const LEDGER_OPS_MAX: usize = 32;

/// The limits for the data in a transaction of a copy, which needs one operation for the commit log.
pub(super) fn copy_limits(ctx: &Context) -> BatchLimits {
    BatchLimits { ops: ctx.config.limits.ops - 1, ..ctx.config.limits }
}

/// Whether the key is that of an Endpoints object. Both clusters create one for every Service.
pub(super) fn is_endpoints(scope: &Scope, key: &[u8]) -> bool {
    scope.split(key).is_some_and(|(_, relative)| relative.starts_with(b"services/endpoints/"))
}

/// The contents of a transaction, apart from the checkpoint and the fence.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The data writes, for bookkeeping after the commit.
    pub(super) writes: Vec<Write>,
    /// The operations on data and on the ledger.
    pub(super) ops: Vec<Op>,
    /// Compares in addition to the fence.
    pub(super) compares: Vec<Compare>,
    pub(super) purpose: Purpose,
    /// The primary's changes, if the link has an undo log.
    pub(super) manifest: Option<Manifest>,
}

/// Builds fenced transactions and sends them.
pub(super) struct Committer<'a> {
    pub(super) ctx: &'a Context,
    pub(super) standby: &'a mut StandbyState,
    pub(super) pipeline: &'a mut Pipeline,
    pub(super) skew: &'a mut Skew,
    pub(super) copy_writes: &'a mut Throttle,
    pub(super) out: &'a mut Output,
}

impl Committer<'_> {
    /// Sends a transaction. If it can create keys during a copy, it also writes the commit log: see [`copy_limits`].
    pub(super) fn send(&mut self, mut txn: Txn, mut flight: PendingCommit) {
        let id = self.out.next_id();
        if self.standby.checkpoint.phase != Phase::Streaming {
            self.copy_writes.spend(flight.writes().len() as u64);
            if flight.writes().iter().any(|write| matches!(write, Write::Put { .. }))
                && let Some(entry) = self.standby.origins.commit_log.reserve(&self.ctx.fence.keys, id)
            {
                if let PendingCommit::Batch(batch) = &mut flight {
                    batch.txn.success.push(entry.clone());
                }
                txn.success.push(entry);
            }
        }
        match flight {
            PendingCommit::Batch(batch) if batch.sent == Sent::Pipelined => {
                self.pipeline.pipelined.push_back(PipelinedCommit { id, batch, outcome: None })
            }
            flight => drop(self.pipeline.in_flight.insert(id, flight)),
        }
        self.pipeline.last_commit_ms = self.ctx.now.ms;
        self.out.push(Effect::Commit { id, txn });
    }

    /// Adds the operations for the writes in `changes`, and commits them. An operation that `changes` already has takes
    /// precedence over one on the same key.
    pub(super) fn commit_writes(&mut self, mut changes: Changes) {
        let given: HashSet<Bytes> = changes.ops.iter().map(|op| op.key().clone()).collect();
        let ops = changes.writes.iter().flat_map(|write| self.standby.ops(self.ctx, write));
        changes.ops.extend(ops.filter(|op| !given.contains(op.key())));
        self.commit(changes);
    }

    /// Commits `changes` at the current position of the checkpoint.
    pub(super) fn commit(&mut self, changes: Changes) {
        self.commit_checkpoint(self.standby.checkpoint.clone(), changes);
    }

    /// Sends a transaction that moves the checkpoint.
    pub(super) fn commit_checkpoint(&mut self, mut checkpoint: Checkpoint, changes: Changes) {
        debug_assert!(
            self.pipeline.in_flight.is_empty() || self.pipeline.can_pipeline(self.ctx, self.standby, self.skew),
            "the checkpoint moves alone"
        );
        let (ahead, expected, sent) = match self.pipeline.last_sent() {
            Some(last) => (&last.checkpoint, Some(&last.value), Sent::Pipelined),
            None => (&self.standby.checkpoint, self.standby.checkpoint_value.as_ref(), Sent::Once),
        };
        checkpoint = self.ctx.pods.record_in(checkpoint);
        checkpoint.completeness = self.skew.recorded.completeness();
        checkpoint.epoch = self.ctx.fence.epoch;
        checkpoint.writes = ahead.writes + 1;
        checkpoint.at_ms = self.ctx.now.unix_ms;
        checkpoint.own = self.standby.origins.own.to_record(checkpoint.seen);
        let Changes { writes, mut ops, compares, purpose, manifest } = changes;
        let (value, manifest_op) = manifest::encode(&self.ctx.fence.keys, &checkpoint, manifest);
        ops.extend(manifest_op);
        ops.push(Op::Put { key: self.ctx.fence.keys.checkpoint.clone(), value: value.clone(), lease: 0 });
        let mut txn = self.ctx.fence.txn(expected, ops);
        txn.compares.extend(compares);
        let batch =
            flight::Batch { checkpoint, value, writes, purpose, txn: txn.clone(), sent, sent_ms: self.ctx.now.ms };
        self.send(txn, PendingCommit::Batch(Box::new(batch)));
    }

    /// Commits pending ledger entries and returns `None`. If there are none, returns the standby's revision up to which
    /// the stored ledgers are complete. `watched` is the position of the standby's watch.
    pub(super) fn try_commit_ledger(&mut self, watched: StandbyRevision) -> Option<StandbyRevision> {
        if self.try_commit_paused() || self.try_commit_filtered_owners() {
            return None;
        }
        let ops_max = LEDGER_OPS_MAX.min(self.ctx.config.limits.ops);
        let (patch, covered) = self.standby.ledger.take(ops_max, watched);
        let (edits, covered_edits) = self.standby.edited.take(ops_max - patch.len(), watched);
        let seen = covered.min(covered_edits).max(self.standby.checkpoint.seen);
        if patch.is_empty() && edits.is_empty() {
            return Some(seen);
        }
        // Commit the ledger entries in their own transaction, because one large change of the primary may need all the
        // space of a transaction.
        let local = patch.iter().map(|(key, &added)| self.standby.ledger_op(self.ctx, key, added));
        let ops =
            local.chain(edits.into_iter().map(|(key, added)| self.standby.edited_op(self.ctx, &key, added))).collect();
        for key in patch.keys() {
            self.standby.origins.unknown.remove(key);
        }
        let checkpoint = Checkpoint { seen, ..self.standby.checkpoint.clone() };
        self.commit_checkpoint(checkpoint, Changes { ops, ..Changes::default() });
        None
    }

    /// Commits a batch of the primary's changes with its checkpoint. `changes` has the saved values, the manifest and the
    /// compares that belong to it.
    pub(super) fn commit_batch(
        &mut self,
        batch: Batch,
        witness: Option<Witness>,
        seen: StandbyRevision,
        mut changes: Changes,
    ) {
        for write in batch.writes {
            if let Write::Delete { key } = &write
                && self.standby.ledger.contains(key)
                && !self.standby.waiting.contains(key)
            {
                self.out.stats.kept_local += 1;
                if !is_endpoints(&self.ctx.scope, key) {
                    self.out.note(Note::KeptLocal { key: key.clone() });
                }
                continue;
            }
            changes.ops.extend(self.standby.ops(self.ctx, &write));
            changes.writes.push(write);
        }
        let revision = batch.revision;
        let offset = batch.offset;
        let checkpoint = Checkpoint { revision, offset, seen, witness, ..self.standby.checkpoint.clone() };
        changes.purpose = if changes.compares.is_empty() { Purpose::Changes } else { Purpose::Conditional };
        self.commit_checkpoint(checkpoint, changes);
    }

    /// Commits changes of the list of filtered owners, before the checkpoint passes the objects that caused them.
    fn try_commit_filtered_owners(&mut self) -> bool {
        let changes = std::iter::from_fn(|| self.standby.unwritten_owners.pop_first()).take(copy_limits(self.ctx).ops);
        let ops = Vec::from_iter(changes.map(|(key, is_listed)| {
            let key = [&self.ctx.fence.keys.filtered_prefix[..], &key].concat().into();
            if is_listed { Op::Put { key, value: Bytes::new(), lease: 0 } } else { Op::Delete { key } }
        }));
        if ops.is_empty() {
            return false;
        }
        self.commit(Changes { ops, ..Changes::default() });
        true
    }

    /// Commits the list of paused kinds if it changed, before the checkpoint passes a skipped value. Requires that no
    /// commit is in flight.
    fn try_commit_paused(&mut self) -> bool {
        if self.skew.recorded == self.skew.paused {
            return false;
        }
        self.skew.recorded = self.skew.paused.clone();
        let key = self.ctx.fence.keys.paused_kinds.clone();
        let op = if self.skew.paused.is_empty() {
            Op::Delete { key }
        } else {
            Op::Put { key, value: self.skew.paused.encode(), lease: 0 }
        };
        self.commit(Changes { ops: vec![op], ..Changes::default() });
        true
    }
}
