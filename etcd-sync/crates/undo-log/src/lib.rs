//! The undo log: the values that replication has replaced on the standby, kept for a limited time so that an earlier
//! revision of the primary can be reconstructed. Its format, recording and replay belong here, without I/O, clock or
//! async. `etcd-sync-daemon` writes the log to the standby, `etcd-sync-pair` reads it, and `etcd-sync-model` plans
//! rewinds.
//!
//! 1. Each commit of the primary's changes also writes a [`Manifest`], which gives every change its revision.
//! 2. The [`Recorder`] reads the standby's events with their previous values, and packs them into a [`Segment`].
//! 3. [`Retention`] chooses the segments to delete. The [`Head`] says which moments remain.
//! 4. [`UndoLog::resolve`] turns a time into a revision, and [`UndoLog::replay`] returns the values at that revision.
//! 5. A resync, a gap or a promotion ends a [`Span`]. Its values stay, and a [`History`] reads across the ends.
//!
//! ```
//! use common_text::UnixMs;
//! use etcd_sync_core::revision::PrimaryRevision;
//! use etcd_sync_undo_log::{Commit, Entry, Moment, Segment, UndoLog, Version};
//!
//! // Revision 11 replaced "red", and revision 12 replaced "green".
//! let mut segment = Segment::default();
//! for (revision, replaced) in [(11, "red"), (12, "green")] {
//!     let previous = Some(Version { value: replaced.into(), is_waiting: false });
//!     let entry = Entry { key: "/color".into(), revision, previous, ..Entry::default() };
//!     segment.push(&Commit { entries: vec![entry], ..Commit::default() });
//! }
//! let earliest = Moment { revision: PrimaryRevision(10), at_ms: UnixMs::ZERO };
//! let log = UndoLog {
//!     earliest,
//!     latest: PrimaryRevision(12),
//!     complete_ms: UnixMs::ZERO,
//!     resync_revision: PrimaryRevision::ZERO,
//!     segments: vec![segment.compress().into()],
//! };
//!
//! let values = log.replay(PrimaryRevision(11))?;
//! assert_eq!(values["/color".as_bytes()].version.as_ref().unwrap().value, "green");
//! # Ok::<_, etcd_sync_undo_log::Unreachable>(())
//! ```

mod assembler;
mod blob;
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

pub use assembler::{Assembler, RevisionEvents};
pub use blob::{Blob, BlobStore};
pub use entry::{Commit, Entry, EntryKind, Version};
pub use head::{Gap, Head};
pub use history::{History, Part, Replayed, Unrecorded};
pub use keys::{LogKeys, SegmentInfo};
pub use log::{REPLAY_BYTES_MAX, UndoLog};
pub use manifest::{Change, ChangeKind, Manifest};
pub use moment::Moment;
pub use reach::Reach;
pub use recorder::Recorder;
pub use replay::EarlierValue;
pub use retention::Retention;
pub use segment::{Segment, Unreadable};
pub use span::{EndedSpan, Ending, GapReason, Span};
pub use target::{Target, Unreachable};
