//! One leader's replication of one link, as a state machine without I/O, clock or threads. Decisions about what to
//! write, and when, belong here. Requests and timers belong in `etcd-sync-daemon`.
//!
//! Pass inputs to [`Session::handle`], and perform the effects from [`Session::poll`]. Both the daemon and the
//! simulation drive it.
//!
//! A session is in one stage at a time. A stage owns its state and its methods. State that outlives a stage is in
//! `Shared`, in groups that are borrowed separately. Only `dispatch` knows the current stage, and moves to the next:
//!
//! ```text
//! opening ── planning ── copying ── sweeping ── streaming        a resync
//!         └───────────── copying ...                             the first sync, already counted by `overwrites`
//! streaming                                                      resumed from the checkpoint
//! ```
//!
//! A session is cheap to end: whenever something is unclear (an unknown outcome, a broken stream) the driver drops it,
//! reads the stored state from the standby again, and starts a new one.
//!
//! For example, the batcher keeps a revision of the primary in one transaction if it fits:
//!
//! ```
//! use etcd_sync_core::revision::PrimaryRevision;
//! use etcd_sync_session::batch::{BatchLimits, Batcher, Write};
//!
//! let mut batcher = Batcher::resume(PrimaryRevision(10), 0);
//! for (revision, key) in [(11, "a"), (12, "b"), (12, "c")] {
//!     batcher.push(PrimaryRevision(revision), Some(Write::Delete { key: key.into() }));
//! }
//! batcher.end_revision();
//!
//! let limits = BatchLimits { ops: 2, ..BatchLimits::DEFAULT };
//! let first = batcher.next(limits, |_| 1).unwrap();
//! assert_eq!((first.revision, first.writes.len()), (PrimaryRevision(11), 1));
//! let second = batcher.next(limits, |_| 1).unwrap();
//! assert_eq!((second.revision, second.writes.len()), (PrimaryRevision(12), 2));
//! ```

pub mod batch;
mod brake;
mod catch_up;
mod classify;
mod clock;
mod commit;
mod context;
mod copy;
mod damage;
mod deletion_limits;
mod deletion_repair;
mod dispatch;
mod effect;
mod facts;
pub mod families;
mod feed;
mod filtered_owners;
mod flight;
mod foreign;
mod history;
mod identity;
mod key_sets;
mod losses;
mod manifest;
mod output;
mod overwrite_counter;
mod overwrites;
mod pipeline;
mod planning;
mod refusal;
mod repair_log;
mod repair_schedule;
mod schema;
mod shared;
mod standby;
mod start;
mod stream;
mod sweep;
mod throttle;
mod transition;
mod waiting_saves;

pub use brake::{BrakeLimits, WINDOW_MS as BRAKE_WINDOW_MS, crd_objects_directory, directory_of};
pub use catch_up::{CatchUp, RESYNC_BACKLOG_MIN};
pub use clock::Now;
pub use copy::{BUFFERED_BYTES_MAX, PART_KEYS_MAX};
pub use deletion_limits::DeletionLimits;
pub use dispatch::Session;
pub use effect::{Effect, Ended, Input, Note, ReadFailure, RequestId, Stats};
pub use facts::{HistoryFacts, RaftFacts, Trust};
pub use overwrite_counter::OverwriteCounter;
pub use overwrites::{NotNew, Overwrites, SAVED_BYTES_MAX, SAVED_KEYS_MAX, ValueCount};
pub use pipeline::PIPELINE_FROM_MS;
pub use refusal::{Encrypted, SessionRefusal};
pub use repair_schedule::{QUIET_MS, RepairSchedule};
pub use start::{CarryOver, Diverged, SessionConfig, Start, StartMode, decide_start, init_role, role_allows};

/// Limits on the primary's changes that are queued in memory.
const QUEUED_BYTES_MAX: usize = 4 * 1024 * 1024;
const QUEUED_EVENTS_MAX: usize = 20_000;
