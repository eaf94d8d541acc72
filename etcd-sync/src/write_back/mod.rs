//! The one path on which commands write earlier values back.
//!
//! 1. A source makes an [offer](source::Offer) of candidates: the undo log, a snapshot, or saved values.
//! 2. A [`Selection`] chooses among them.
//! 3. A [plan](plan::WriteBackPlan) decides about each for its [destination](destination::Destination). For a serving
//!    primary, it makes the checks that a direct write to etcd bypasses.
//! 4. [`etcd_sync_model::recovery::order::stages`] sorts the writes, and [`etcd_sync_pair::write_back`] sends them.

mod decodable;
pub mod destination;
pub mod from_saved;
pub mod hazard;
mod kinds;
pub mod moment;
pub mod plan;
pub mod primary;
pub mod read;
mod selection;
pub mod source;
pub mod undo_log;
pub mod write;

pub use selection::Selection;
