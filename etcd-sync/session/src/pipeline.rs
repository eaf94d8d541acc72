//! Commits of the stream that are sent before the one ahead of them is answered. Each is guarded by the checkpoint's value that the one ahead
//! writes, so they are applied in their order or not at all; their answers are taken in that order too.

use std::collections::VecDeque;

use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::paused::Skew;
use foldhash::HashMap;

use super::batch::Write;
use super::context::Context;
use super::flight::{self, Behind, Flight, Purpose};
use super::standby::StandbyState;
use super::{Input, RequestId};

/// A commit that can be faster than this waits for no disk and no network, only for a CPU: more of them make each one later.
pub const PIPELINE_FROM_MS: u64 = 4;

/// More than this shows that the standby is the limit: then larger transactions help, and not more of them.
const BEHIND_MAX: usize = 2;

/// No standby refuses so much as too large.
const BYTES_MAX: usize = 16 * 1024;

/// Commits that are sent and not answered yet.
#[derive(Debug)]
pub(super) struct Pipeline {
    pub(super) in_flight: HashMap<RequestId, Flight>,
    /// Commits sent after the one in flight, in order.
    pub(super) behind: VecDeque<Behind>,
    /// Time at which the last commit was sent.
    pub(super) last_commit_ms: u64,
    /// Shortest round trip of a commit that moved the checkpoint.
    pub(super) fastest_commit_ms: u64,
    /// The standby's revision at the newest applied commit, or at the start of the session.
    pub(super) last_commit_revision: Revision,
}

impl Pipeline {
    pub(super) fn new(standby_revision: Revision) -> Self {
        Pipeline {
            in_flight: HashMap::default(),
            behind: VecDeque::new(),
            last_commit_ms: 0,
            fastest_commit_ms: u64::MAX,
            last_commit_revision: standby_revision,
        }
    }

    /// Whether a commit that moves the checkpoint is in flight. Nothing else may be sent then.
    pub(super) fn moves_checkpoint(&self) -> bool {
        self.in_flight.values().any(|flight| matches!(flight, Flight::Batch(_)))
    }

    /// The commit that was sent last, if it moves the checkpoint.
    pub(super) fn last_sent(&self) -> Option<&flight::Batch> {
        match (self.behind.back(), self.in_flight.values().next()) {
            (Some(behind), _) => Some(&behind.batch),
            (None, Some(Flight::Batch(batch))) => Some(batch),
            (None, _) => None,
        }
    }

    /// Whether a commit may be sent behind those under way.
    pub(super) fn has_room_behind(&self, ctx: &Context, standby: &StandbyState, skew: &Skew) -> bool {
        let is_recorded = standby.ledger.unwritten() + standby.edited.unwritten() == 0 && skew.recorded == skew.paused;
        is_recorded
            && self.fastest_commit_ms >= ctx.config.pipeline_from_ms
            && self.behind.len() < BEHIND_MAX.min(ctx.config.in_flight_max - 1)
            && self.last_sent().is_some_and(|last| last.purpose == Purpose::Changes && are_plain(standby, &last.writes))
    }

    /// Keeps the outcome of a commit whose turn it is not yet; gives everything else back.
    pub(super) fn in_turn(&mut self, input: Input) -> Option<Input> {
        let id: RequestId = match &input {
            Input::Committed { id, .. } | Input::CommitTooLarge { id } | Input::CommitFailed { id, .. } => *id,
            _ => return Some(input),
        };
        let Some(behind) = self.behind.iter_mut().find(|behind| behind.id == id) else { return Some(input) };
        behind.outcome = Some(input);
        None
    }

    /// When the commit ahead is done it is the next one's turn: gives its outcome, if that has come.
    pub(super) fn next_in_turn(&mut self) -> Option<Input> {
        let next = self.in_flight.is_empty().then(|| self.behind.pop_front())??;
        self.in_flight.insert(next.id, Flight::Batch(next.batch));
        next.outcome
    }
}

/// A few puts of keys that no record knows: nothing about them depends on the outcome of a commit ahead.
pub(super) fn are_plain<'a>(standby: &StandbyState, writes: impl IntoIterator<Item = &'a Write>) -> bool {
    let add = |bytes: usize, write: &Write| {
        let is_plain = matches!(write, Write::Put { .. })
            && standby.ops_most(write) == 1
            && !standby.may_hold_another(write.key());
        Some(bytes + write.size_bytes()).filter(|&bytes| is_plain && bytes <= BYTES_MAX)
    };
    writes.into_iter().try_fold(0, add).is_some_and(|bytes| bytes > 0)
}
