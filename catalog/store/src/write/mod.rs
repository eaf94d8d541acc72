//! Everything that changes rows.

mod apply;
mod forget;
mod ledger;
mod plan;
mod redact;
mod returned;
mod rows;
mod sweep;
mod trim;

pub use apply::{BATCH_BYTES_MAX, BATCH_CHANGES_MAX, BATCH_TIME_MAX, Batch};
pub(crate) use redact::{ERASE_PENDING, ObjectTable, RedactBatch};
pub use sweep::Sweep;
pub(crate) use trim::Trim;
