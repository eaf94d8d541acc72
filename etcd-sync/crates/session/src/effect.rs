//! The inputs and effects of a session.

use std::collections::BTreeMap;

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::pager::StreamId;
use etcd_sync_core::etcd::request::{Page, ReadRange, Txn, TxnReply};
use etcd_sync_core::link::fence::Fenced;
use etcd_sync_core::link::history::RaftReading;
use etcd_sync_core::link::paused::Pause;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::tally::NamespaceCounts;
use etcd_sync_core::revision::PrimaryRevision;

use super::refusal::SessionRefusal;

/// Matches a response to its request.
pub type RequestId = u64;

/// An action for the driver. Reads and commits run concurrently, and their responses may arrive in any order.
#[derive(Clone, Debug)]
pub enum Effect {
    Read {
        id: RequestId,
        side: Side,
        request: ReadRange,
        /// If set, the driver may respond with the next chunk of this range stream.
        stream: Option<StreamId>,
    },
    /// Watch a range from a revision on, in place of any earlier watch of that side.
    Watch {
        side: Side,
        range: KeyRange,
        /// First revision to receive.
        from: Revision,
    },
    /// Commit a transaction on the standby. Only the session may send it again.
    Commit { id: RequestId, txn: Txn },
    /// Log an event for the operator.
    Note(Note),
}

/// An event that the driver passes to the session.
#[derive(Clone, Debug)]
pub enum Input {
    /// Pause a kind, because a CRD in the primary's next events must not replace the standby's.
    Pause {
        /// The resource that the CRD defines, such as `widgets.example.com`.
        resource: String,
        pause: Pause,
    },
    Read {
        id: RequestId,
        result: Result<Page, ReadFailure>,
    },
    /// A watch is established.
    Opened {
        side: Side,
    },
    /// Changes, in order.
    Events {
        side: Side,
        events: Vec<Event>,
        /// The previous value of each event's key, unless it is compacted. Only requested for the standby's watch, and
        /// otherwise empty.
        previous: Vec<Option<KeyValue>>,
        /// False if the last revision continues in the next input.
        complete: bool,
    },
    /// Every change up to this revision has been delivered.
    Progress {
        side: Side,
        revision: Revision,
    },
    /// The revisions to be watched are compacted.
    WatchCompacted {
        side: Side,
    },
    /// The stream broke, for a reason other than compaction.
    WatchClosed {
        side: Side,
    },
    /// The response to a commit, whose compares may have failed.
    Committed {
        id: RequestId,
        reply: TxnReply,
    },
    /// The raft log of a cluster was read.
    Raft {
        side: Side,
        reading: RaftReading,
    },
    /// The primary had no change after `revision` at this time.
    PrimaryHead {
        revision: PrimaryRevision,
        at_ms: UnixMs,
    },
    /// The standby refused a commit for its size; nothing of it was applied.
    CommitTooLarge {
        id: RequestId,
    },
    /// A commit failed with a transient error, or timed out.
    CommitFailed {
        id: RequestId,
        /// The commit may have been applied, or may still be.
        unknown: bool,
    },
    /// Time has passed; send at least every 200 ms.
    Tick,
}

/// Read errors that the session handles. On any other error, the driver ends the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFailure {
    /// The revision is compacted.
    Compacted,
    /// The response exceeded the client's size limit.
    TooLarge,
    /// A read of several keys timed out, because the link is slow or the cluster hangs.
    TimedOut,
}

/// The reason why a session ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// A write was refused by its fence.
    Fenced(Fenced),
    /// Replication must pause.
    Refused(SessionRefusal),
    /// The standby refused a transaction as too large. Restart with half the size limit.
    ShrinkTransactions,
    /// Restart from the state stored on the standby.
    Restart {
        /// Resync even if the checkpoint could be resumed.
        force_copy: bool,
        /// The reason to log.
        reason: &'static str,
    },
}

impl Ended {
    pub(super) const PRIMARY_COMPACTED: Ended = Ended::resync("the primary compacted its history before it was read");
    pub(super) const STANDBY_COMPACTED: Ended = Ended::resync("the standby compacted its history before it was read");
    pub(super) const CHECKPOINT_MOVED: Ended = Ended::restart("the checkpoint changed unexpectedly");
    pub(super) const WATCH_BROKE: Ended = Ended::restart("a watch failed");

    pub(super) const fn restart(reason: &'static str) -> Ended {
        Ended::Restart { force_copy: false, reason }
    }

    pub(super) const fn resync(reason: &'static str) -> Ended {
        Ended::Restart { force_copy: true, reason }
    }
}

/// An event to log for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// A kind is paused from now on.
    KindPaused {
        /// A message with the kind, the cause and the remedy.
        reason: String,
    },
    CopyBegan {
        /// True for the first sync, false for a resync.
        first: bool,
    },
    /// A resync starts because streaming the backlog would take longer.
    LongBacklog {
        /// Estimated number of changes, or 0 if a watch never delivered the first one.
        changes: u64,
        /// The keys to compare, if they were counted.
        keys: Option<u64>,
    },
    /// The losses of a resync were counted before its first write.
    Planned {
        /// Number of keys to delete.
        deletions: u64,
        /// Number of keys to overwrite with older data, if they were counted.
        overwrites: Option<u64>,
        /// Number of synchronized keys on the standby.
        scope: u64,
    },
    /// All values are copied; surplus keys are checked next.
    Copied {
        /// Keys written.
        written: u64,
        /// Keys that were equal already.
        equal: u64,
    },
    /// Streaming has started.
    Streaming {
        /// The primary's revision that the standby is consistent with.
        revision: PrimaryRevision,
    },
    /// One key was written (only with detailed logs).
    Wrote {
        key: Bytes,
        deleted: bool,
        /// The primary's revision of the change, or 0 during a copy.
        revision: PrimaryRevision,
    },
    /// The key was skipped, because its value exceeds the standby's request size limit.
    TooLarge {
        key: Bytes,
        /// Size of the value.
        bytes: usize,
    },
    /// The value cannot be decoded, so its owners are not known: it is synchronized as it is.
    Undecodable { key: Bytes, reason: String },
    /// Foreign changes on the standby were repaired.
    Repaired {
        /// Keys that had been deleted.
        deleted: NamespaceCounts,
        /// Keys that had been edited or marked for deletion.
        changed: NamespaceCounts,
    },
    /// A key keeps changing after its repairs, and is now repaired only at long intervals.
    Contested {
        key: Bytes,
        /// The field manager that made the change, if the object records it.
        manager: Option<String>,
    },
    /// A key keeps being deleted after its repairs.
    RepeatedlyDeleted {
        key: Bytes,
        /// Number of recent repairs.
        times: u32,
        /// The likely cause and the remedy.
        cause: String,
    },
    /// An object that the primary is deleting was recreated on the standby, because other objects depend on it.
    RecreatedForDependents { key: Bytes },
    /// The standby's controllers keep recreating a surplus dependent of a synchronized owner, so it is no longer
    /// deleted.
    KeptSurplusDependent { key: Bytes },
    /// The primary's object overwrote a local one of the same name, which has finalizers or kept being recreated.
    OverwroteNameConflict { key: Bytes },
    /// A comparison of all keys finished during streaming.
    Audited {
        /// Keys of the primary.
        compared: u64,
        /// Keys that the standby seemed to lack. Each is read again before its repair.
        missed: u64,
    },
    /// The primary deleted a key that is local on the standby; it stays.
    KeptLocal { key: Bytes },
    /// A value was saved before it was deleted or overwritten, because it may be newer than the primary's data.
    Saved { key: Bytes },
    /// A surplus key is kept, because its origin can no longer be determined.
    UnknownOrigin { key: Bytes },
}

/// Counters and positions of one session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Changes of the primary received.
    pub events: u64,
    /// Filtered changes, by reason.
    pub skipped: BTreeMap<&'static str, u64>,
    pub transactions: u64,
    pub puts: u64,
    pub deletes: u64,
    /// Bytes of keys and values written.
    pub bytes: u64,
    /// Keys found equal while copying.
    pub equal: u64,
    /// Keys too large for a transaction.
    pub too_large: u64,
    /// Values of objects that could not be decoded, synchronized as they are.
    pub undecodable: u64,
    /// Repairs of keys that were deleted on the standby.
    pub repaired_deletions: u64,
    /// Keys that were deleted on the standby and are not repaired yet.
    pub lost: u64,
    /// Keys that were recently deleted again after several repairs.
    pub repeatedly_deleted: u64,
    /// Repairs of keys that were edited on the standby.
    pub repaired_edits: u64,
    /// Deleted or edited keys that wait for a repair.
    pub damaged: NamespaceCounts,
    /// Keys that another writer keeps changing.
    pub contested: NamespaceCounts,
    /// Local keys that were kept when the primary deleted the same key.
    pub kept_local: u64,
    /// Keys of unknown origin kept.
    pub unknown_origin: u64,
    /// Values saved on the standby before they were deleted or overwritten.
    pub saved: u64,
    /// Progress of the current copy: keys done, and their total.
    pub copied: (u64, u64),
    /// Size of the ledger of local keys.
    pub local_keys: u64,
    /// The primary's revision up to which every change was received.
    pub received_revision: PrimaryRevision,
}
