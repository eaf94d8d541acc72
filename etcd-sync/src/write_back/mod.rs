//! The one path on which commands write earlier values back.
//!
//! 1. A source supplies [candidates](plan::Candidate): the undo log, a snapshot, or saved values.
//! 2. A [`Selection`] chooses among them.
//! 3. For a serving primary, a [plan](plan::WriteBackPlan) makes the checks that a direct write to etcd bypasses.
//! 4. [`etcd_sync_model::recovery::order::stages`] sorts the writes, and [`etcd_sync_pair::write_back`] sends them.

mod decodable;
pub mod hazard;
mod kinds;
pub mod moment;
pub mod plan;
pub mod primary;
mod selection;
pub mod target;
pub mod undo_log;

pub use selection::Selection;
