//! Commits of the stream that are sent before the one ahead of them is answered. Each is guarded by the checkpoint's value that the one ahead
//! writes, so they are applied in their order or not at all; their answers are taken in that order too.

use super::batch::Write;
use super::flight::{self, Flight, Purpose};
use super::shared::Shared;
use super::{Input, RequestId};

/// A commit that can be faster than this waits for no disk and no network, only for a CPU: more of them make each one later.
pub const PIPELINE_FROM_MS: u64 = 4;

/// More than this shows that the standby is the limit: then larger transactions help, and not more of them.
const BEHIND_MAX: usize = 2;

/// No standby refuses so much as too large.
const BYTES_MAX: usize = 16 * 1024;

impl Shared {
    /// The commit that was sent last, if it moves the checkpoint.
    pub(super) fn last_sent(&self) -> Option<&flight::Batch> {
        match (self.behind.back(), self.in_flight.values().next()) {
            (Some(behind), _) => Some(&behind.batch),
            (None, Some(Flight::Batch(batch))) => Some(batch),
            (None, _) => None,
        }
    }

    /// Whether a commit may be sent behind those under way.
    pub(super) fn has_room_behind(&self) -> bool {
        let is_recorded = self.standby.ledger.unwritten() + self.standby.edited.unwritten() == 0
            && self.skew.recorded == self.skew.paused;
        is_recorded
            && self.fastest_commit_ms >= self.ctx.config.pipeline_from_ms
            && self.behind.len() < BEHIND_MAX.min(self.ctx.config.in_flight_max - 1)
            && self.last_sent().is_some_and(|last| last.purpose == Purpose::Changes && self.are_plain(&last.writes))
    }

    /// A few puts of keys that no record knows: nothing about them depends on the outcome of a commit ahead.
    pub(super) fn are_plain<'a>(&self, writes: impl IntoIterator<Item = &'a Write>) -> bool {
        let add = |bytes: usize, write: &Write| {
            let is_plain = matches!(write, Write::Put { .. })
                && self.standby.ops_most(write) == 1
                && !self.standby.ledger.holds(write.key());
            Some(bytes + write.size_bytes()).filter(|&bytes| is_plain && bytes <= BYTES_MAX)
        };
        writes.into_iter().try_fold(0, add).is_some_and(|bytes| bytes > 0)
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
