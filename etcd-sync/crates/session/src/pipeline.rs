//! Pipelining of commits during streaming. Each commit compares the checkpoint that its predecessor writes, so they are
//! applied in order or not at all. Their responses are handled in the same order.

use std::collections::VecDeque;

use etcd_sync_core::link::paused::Skew;
use etcd_sync_core::revision::StandbyRevision;
use foldhash::HashMap;

use super::batch::Write;
use super::context::Context;
use super::flight::{self, PendingCommit, PipelinedCommit, Purpose};
use super::standby::StandbyState;
use super::{Input, RequestId};

/// Minimum commit latency for pipelining. Faster commits are CPU-bound, and pipelining would only delay them.
pub const PIPELINE_FROM_MS: u64 = 4;

/// Maximum pipeline depth. Beyond it the standby is the bottleneck, and larger transactions help more.
const DEPTH_MAX: usize = 2;

/// Maximum size of a pipelined commit, small enough that no standby refuses it.
const BYTES_MAX: usize = 16 * 1024;

/// Commits that are sent and not answered yet.
#[derive(Debug)]
pub(super) struct Pipeline {
    pub(super) in_flight: HashMap<RequestId, PendingCommit>,
    /// Commits sent after the one in flight, in order.
    pub(super) pipelined: VecDeque<PipelinedCommit>,
    /// Time at which the last commit was sent.
    pub(super) last_commit_ms: u64,
    /// Shortest round trip of a commit that moved the checkpoint.
    pub(super) fastest_commit_ms: u64,
    /// The standby's revision at the newest applied commit, or at the start of the session.
    pub(super) last_commit_revision: StandbyRevision,
}

impl Pipeline {
    pub(super) fn new(standby_revision: StandbyRevision) -> Self {
        Pipeline {
            in_flight: HashMap::default(),
            pipelined: VecDeque::new(),
            last_commit_ms: 0,
            fastest_commit_ms: u64::MAX,
            last_commit_revision: standby_revision,
        }
    }

    /// Whether a commit that moves the checkpoint is in flight. Nothing else may be sent then.
    pub(super) fn moves_checkpoint(&self) -> bool {
        self.in_flight.values().any(|flight| matches!(flight, PendingCommit::Batch(_)))
    }

    /// The commit that was sent last, if it moves the checkpoint.
    pub(super) fn last_sent(&self) -> Option<&flight::Batch> {
        match (self.pipelined.back(), self.in_flight.values().next()) {
            (Some(commit), _) => Some(&commit.batch),
            (None, Some(PendingCommit::Batch(batch))) => Some(batch),
            (None, _) => None,
        }
    }

    /// Whether another commit may be pipelined after those in flight.
    pub(super) fn can_pipeline(&self, ctx: &Context, standby: &StandbyState, skew: &Skew) -> bool {
        let is_recorded = standby.are_lists_written() && skew.recorded == skew.paused;
        is_recorded
            && self.fastest_commit_ms >= ctx.config.pipeline_from_ms
            && self.pipelined.len() < DEPTH_MAX.min(ctx.config.in_flight_max - 1)
            && self
                .last_sent()
                .is_some_and(|last| last.purpose == Purpose::Changes && are_independent_puts(standby, &last.writes))
    }

    /// Stores the outcome of a pipelined commit until its predecessors are handled. Returns any other input unchanged.
    pub(super) fn reorder(&mut self, input: Input) -> Option<Input> {
        let id: RequestId = match &input {
            Input::Committed { id, .. } | Input::CommitTooLarge { id } | Input::CommitFailed { id, .. } => *id,
            _ => return Some(input),
        };
        let Some(commit) = self.pipelined.iter_mut().find(|commit| commit.id == id) else { return Some(input) };
        commit.outcome = Some(input);
        None
    }

    /// Once nothing is in flight, makes the next pipelined commit the current one, and returns its outcome if that has
    /// arrived.
    pub(super) fn next_in_order(&mut self) -> Option<Input> {
        let next = self.in_flight.is_empty().then(|| self.pipelined.pop_front())??;
        self.in_flight.insert(next.id, PendingCommit::Batch(next.batch));
        next.outcome
    }
}

/// Whether the writes can be pipelined: small puts of keys without ledger entries, which do not depend on earlier
/// outcomes.
pub(super) fn are_independent_puts<'a>(standby: &StandbyState, writes: impl IntoIterator<Item = &'a Write>) -> bool {
    let add = |bytes: usize, write: &Write| {
        let is_plain = matches!(write, Write::Put { .. })
            && standby.ops_max(write) == 1
            && !standby.may_have_other_object(write.key());
        Some(bytes + write.size_bytes()).filter(|&bytes| is_plain && bytes <= BYTES_MAX)
    };
    writes.into_iter().try_fold(0, add).is_some_and(|bytes| bytes > 0)
}
