//! Writes earlier values back to a cluster, for `restore`, `repair`, `rewind restore` and `failover --to`.
//!
//! The [`Writer`] sends the values in the order of [`etcd_sync_model::recovery::order`].
//! Each command supplies its own [`Fence`].

mod discovery;
mod fence;
mod writer;

pub use discovery::time_to_discover;
pub use fence::{Fence, Sent, Write, WriteBackError, WriteOutcome, put_if_unchanged};
pub use writer::{ROUNDS_MAX, SETTLE_TIME, Writer};
