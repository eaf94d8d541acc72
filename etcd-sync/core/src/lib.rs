//! The pure core of etcd-sync: replication. No I/O, no clock, no async, no etcd or Kubernetes types.
//!
//! The folders build on each other in this order, and no import runs the other way:
//! `etcd` <- `scope` <- `link` <- `session`. What an object is to Kubernetes, the crate etcd-sync-object knows.

pub mod link;
pub mod scope;
pub mod session;

pub use common_etcd_core as etcd;
pub use common_object as object;
