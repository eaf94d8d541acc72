//! Transactions in flight.

use bytes::Bytes;
use etcd_sync_core::etcd::request::Txn;
use etcd_sync_core::link::state::Checkpoint;

use super::{Input, RequestId};
use crate::batch::Write;

/// A transaction that was sent and whose outcome is pending.
#[derive(Debug)]
pub(super) enum PendingCommit {
    /// A part of a copy: does not move the checkpoint.
    Puts(Puts),
    /// A transaction that writes the checkpoint.
    Batch(Box<Batch>),
}

impl PendingCommit {
    pub(super) fn writes(&self) -> &[Write] {
        match self {
            PendingCommit::Puts(puts) => &puts.writes,
            PendingCommit::Batch(batch) => &batch.writes,
        }
    }

    /// The size of the writes.
    pub(super) fn bytes(&self) -> usize {
        match self {
            PendingCommit::Puts(puts) => puts.bytes,
            PendingCommit::Batch(batch) => batch.writes.iter().map(Write::size_bytes).sum(),
        }
    }

    /// Whether the transaction stores a waiting value for the key.
    pub(super) fn waits(&self, key: &Bytes) -> bool {
        self.writes().iter().any(|write| matches!(write, Write::Wait { key: waiting, .. } if waiting == key))
    }
}

/// A commit of a copy.
#[derive(Debug, Default)]
pub(super) struct Puts {
    pub(super) writes: Vec<Write>,
    /// The size of `writes`.
    pub(super) bytes: usize,
    /// Keys and old values that the transaction saves before it overwrites them.
    pub(super) saves: Vec<(Bytes, Bytes)>,
    pub(super) sent_ms: u64,
}

/// A commit that moves the checkpoint.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) checkpoint: Checkpoint,
    /// The encoded checkpoint, which is unique to this commit.
    pub(super) value: Bytes,
    pub(super) writes: Vec<Write>,
    pub(super) purpose: Purpose,
    /// Kept for a retry.
    pub(super) txn: Txn,
    pub(super) sent: Sent,
    pub(super) sent_ms: u64,
}

/// A commit that was sent while an earlier one was in flight.
#[derive(Debug)]
pub(super) struct PipelinedCommit {
    pub(super) id: RequestId,
    pub(super) batch: Box<Batch>,
    /// The outcome, if it arrived before that of the earlier commit.
    pub(super) outcome: Option<Input>,
}

/// The retry state of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sent {
    Once,
    /// Sent before the previous commit was answered. If it arrives first, the fence refuses it.
    Pipelined,
    /// Sent again, because the checkpoint showed that the first attempt was not applied. If both arrive, the fence
    /// refuses the later one.
    Retried,
    /// A compare of the retry failed, possibly because the first attempt was applied after all.
    Refused,
}

/// The purpose of a commit, which determines how its outcome is handled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Purpose {
    #[default]
    Changes,
    /// Changes that require some keys to be absent.
    Conditional,
    /// Deletes the local objects that block a `Conditional` commit.
    DeleteConflicts,
    /// Deletes surplus keys, unless another client has changed them.
    Sweep,
    /// Recreates keys that were deleted on the standby.
    RepairDeletions,
    /// Deletes surplus dependents that the standby's controllers created.
    DeleteSurplusDependents,
    /// Reverts foreign edits.
    RepairEdits,
    /// Reverts one foreign edit, and saves the edited value.
    SaveAndRepair,
    /// Deletes a copy that a command restored although it must not be live.
    DeleteStale,
}
