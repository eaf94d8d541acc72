//! The synchronizer's model: which keys are in scope, the record of a link, and the walk over both clusters. No I/O, clock or async.
//!
//! `etcd` and `object` are the shared crates in whose types this one is written.

pub mod link;
pub mod scope;
pub mod walk;

pub use common_etcd_core as etcd;
pub use common_object as object;
