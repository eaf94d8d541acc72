//! Writes earlier values back to a cluster, for `restore`, `repair`, `rewind restore` and `failover --to`.
//!
//! [`etcd_sync_planner::write_back`] makes the decisions. [`Primary`] reads the facts for its checks, and the [`Writer`]
//! sends the values in its order. Each command supplies its own [`Fence`].

mod fence;
mod primary;
mod writer;

pub use fence::{Collected, Fence, Outcome, Sent, Write, put_if_unchanged};
pub use primary::{Primary, read_values};
pub use writer::{ROUNDS_MAX, SETTLE_TIME, Writer};
