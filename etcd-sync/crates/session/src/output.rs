//! The output of a session: effects for the driver to perform, and statistics.

use std::collections::VecDeque;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::provenance::HistoryRead;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::STATE_ROOT;
use etcd_sync_core::walk::ReadTicket;
use foldhash::HashMap;

use super::context::Context;
use super::repair_log::RepairLog;
use super::{Effect, Note, RequestId, Stats};
use crate::batch::Write;
use crate::brake::Query;

/// Queued effects, pending reads and counters.
#[derive(Debug, Default)]
pub(super) struct Output {
    pub(super) stats: Stats,
    /// Repairs that are not logged yet.
    pub(super) repair_log: RepairLog,
    /// Purpose and start time of each pending read.
    pub(super) reads: HashMap<RequestId, (ReadFor, u64)>,
    effects: VecDeque<Effect>,
    next_id: RequestId,
}

/// The purpose of a read, used to route its response.
#[derive(Clone, Debug)]
pub(super) enum ReadFor {
    /// A page for the walk of a plan, a copy or a sweep.
    Walk(ReadTicket),
    /// The standby's history, for a sweep.
    History(HistoryRead),
    /// An owner that a copy needs ahead of its page.
    Owner(Side, Bytes),
    /// A page of CRDs during streaming, with the remaining ranges.
    Kinds(Vec<KeyRange>),
    /// A page of the audit.
    Audit(ReadTicket),
    /// A key that was deleted on the standby.
    DeletedKey(Side, Bytes),
    /// A possible local object with the same name as one of the primary.
    NameConflict(Bytes),
    /// A possibly surplus dependent (`None`), or all dependents of its owner on one side.
    Dependent(Option<(Side, KeyRange)>),
    /// A key with a foreign edit.
    Damage(Side, Bytes),
    /// A test of the primary's availability, before edits are reverted.
    Probe,
    /// A value to be saved before its key is deleted.
    Save(Bytes),
    /// The waiting value of a key, to be saved before it is replaced.
    Waiting(Bytes),
    /// Data about the standby that the brake needs.
    Brake(Query),
    /// The checkpoint, to find out whether this commit was applied.
    Checkpoint(RequestId),
}

impl ReadFor {
    /// Records the duration of the read, from which walks adapt their page size.
    pub(super) fn with_duration(self, took_ms: u64) -> Self {
        match self {
            ReadFor::Walk(ticket) => ReadFor::Walk(ticket.with_duration(took_ms)),
            ReadFor::Audit(ticket) => ReadFor::Audit(ticket.with_duration(took_ms)),
            other => other,
        }
    }
}

impl Output {
    pub(super) fn next_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    pub(super) fn next_id(&mut self) -> RequestId {
        self.next_id += 1;
        self.next_id
    }

    pub(super) fn push(&mut self, effect: Effect) {
        self.effects.push_back(effect);
    }

    pub(super) fn note(&mut self, note: Note) {
        self.push(Effect::Note(note));
    }

    pub(super) fn read(&mut self, ctx: &Context, side: Side, request: ReadRange, purpose: ReadFor) {
        let id = self.next_id();
        let stream = if let ReadFor::Walk(ticket) = &purpose { ticket.stream() } else { None };
        self.reads.insert(id, (purpose, ctx.now.ms));
        self.push(Effect::Read { id, side, request, stream });
    }

    pub(super) fn read_key(&mut self, ctx: &Context, side: Side, key: Bytes, purpose: ReadFor) {
        self.read(ctx, side, ReadRange::single(key, false, 0), purpose);
    }

    /// Reads the newest value of one key on both sides.
    pub(super) fn read_both(&mut self, ctx: &Context, key: &Bytes, purpose: impl Fn(Side, Bytes) -> ReadFor) {
        for side in Side::BOTH {
            self.read_key(ctx, side, key.clone(), purpose(side, key.clone()));
        }
    }

    /// Reads the checkpoint, to find out whether commit `id` was applied.
    pub(super) fn read_checkpoint(&mut self, ctx: &Context, id: RequestId) {
        self.read_key(ctx, Side::Standby, ctx.fence.keys.checkpoint.clone(), ReadFor::Checkpoint(id));
    }

    pub(super) fn watch(&mut self, ctx: &Context, side: Side, from: Revision) {
        let range = match side {
            Side::Primary => ctx.scope.covering_range(),
            // Include the state keys: their markers identify the synchronizer's revisions, and the role may change.
            Side::Standby => ctx.scope.covering_range().span(KeyRange::prefix(STATE_ROOT)),
        };
        self.push(Effect::Watch { side, range, from });
    }

    /// Records that all changes of the primary up to `revision` were received.
    pub(super) fn update_received(&mut self, revision: PrimaryRevision) {
        self.stats.received_revision = self.stats.received_revision.max(revision);
    }

    /// Counts the writes of an applied transaction. `revision` is the primary's, or 0 for the puts of a copy.
    pub(super) fn count_writes(&mut self, ctx: &Context, writes: &[Write], revision: PrimaryRevision) {
        for write in writes {
            let deleted = write.value().is_none();
            if deleted {
                self.stats.deletes += 1;
            } else {
                self.stats.puts += 1;
            }
            self.stats.bytes += write.data_bytes() as u64;
            if ctx.config.detail {
                self.note(Note::Wrote { key: write.key().clone(), deleted, revision });
            }
        }
    }
}
