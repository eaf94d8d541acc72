//! The feeds that copy the objects of a pair's clusters from their etcd into the catalog. They never write to etcd.
//!
//! Feeds that read from an API server belong in `etcd-sync-catalog-controller`. The decoding of rows and the order of a
//! fill are in [`etcd_sync_catalog_core`].

mod args;
mod check;
mod connect;
mod decryption;
mod error;
mod follower;
mod lag;
mod limits;
mod link;
mod mirror;
mod pacer;
mod pair;
mod resume;
mod roles;
mod rows;
mod scan;
mod session;
mod site;
mod writer;

pub use args::PairArgs;
pub use check::{CheckReport, Difference, DifferenceType};
pub use error::Error;
pub use pair::Pair;
