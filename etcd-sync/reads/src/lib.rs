//! Read rate limits and history checks that the synchronizer and the catalog share.
//!
//! Code that reads etcd belongs here only if both need it. The synchronizer's other reads are in `etcd-sync-pair`,
//! which the catalog must not depend on.

pub mod history;
pub mod pace;
