//! The undo log: the values that replication has replaced on the standby, kept for a limited time so that an earlier
//! revision of the primary can be reconstructed. No I/O, clock or async.
//!
//! 1. Each commit of the primary's changes also writes a [`Manifest`], which gives every change its revision.
//! 2. The [`Recorder`] reads the standby's events with their previous values, and packs them into a [`Segment`].
//! 3. [`Retention`] chooses the segments to delete. The [`Head`] says which moments remain.
//! 4. [`UndoLog::resolve`] turns a time into a revision, and [`UndoLog::replay`] returns the values at that revision.
//! 5. A resync, a gap or a promotion ends a [`Span`]. Its values stay, and a [`History`] reads across the ends.

mod assembler;
mod entry;
mod head;
mod history;
mod keys;
mod log;
mod manifest;
mod moment;
mod reach;
mod recorder;
mod replay;
mod retention;
mod segment;
mod span;
mod target;
#[cfg(test)]
mod tests;

pub use assembler::{Assembler, StandbyRevision};
pub use entry::{Commit, Entry, EntryKind, Version};
pub use head::{Gap, Head};
pub use history::{History, Part, Replayed, Unrecorded};
pub use keys::{LogKeys, SegmentInfo};
pub use log::{Damaged, REPLAY_BYTES_MAX, UndoLog};
pub use manifest::{Change, ChangeKind, Manifest};
pub use moment::Moment;
pub use reach::Reach;
pub use recorder::Recorder;
pub use replay::EarlierValue;
pub use retention::Retention;
pub use segment::Segment;
pub use span::{EndedSpan, Ending, GapReason, Span};
pub use target::{Target, Unreachable};
