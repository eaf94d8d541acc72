//! Shared code of the benchmarks: test data, process statistics and tables.
//!
//! Code that starts servers and programs belongs in `etcd-sync-harness`, which the tests use too.

pub mod data;
pub mod measure;
pub mod table;
