//! The one path on which commands write earlier values back.
//!
//! 1. A source supplies [candidates](plan::Candidate): the undo log, a snapshot, or saved values.
//! 2. A [`Selection`] chooses among them.
//! 3. For a serving primary, a [plan](plan::Plan) makes the checks that a direct write to etcd bypasses.
//! 4. [`order::stages`] sorts the writes, and the crate `etcd-sync-write-back` sends them.

mod decodable;
pub mod families;
pub mod hazard;
mod kinds;
pub(crate) mod object;
pub mod order;
pub mod plan;
pub(crate) mod real;
pub(crate) mod relations;
mod selection;

pub use object::{is_crd, key_value};
pub use relations::is_release_record;
pub use selection::Selection;
