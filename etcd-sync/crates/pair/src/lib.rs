//! Every operation on the two etcd clusters of a link. Code belongs here if it calls etcd and knows the link's keys, and
//! the daemon, the monitor or several commands need it. Decisions belong in [`etcd_sync_model`], stored formats in
//! [`etcd_sync_core`], and calls that work on any etcd in [`common_etcd`].
//!
//! [`Pair`](pair::Pair) holds both clients.

pub mod api_server;
pub mod chunks;
pub mod cluster;
pub mod compare;
pub mod copy;
pub mod damage;
mod definitions;
pub mod dependents;
pub mod direction;
pub mod guards;
pub mod lag;
pub mod migrate;
pub mod observe;
pub mod pair;
pub mod preflight;
pub mod read;
pub mod record;
pub mod saved;
pub mod sighting;
pub mod situation;
pub mod spool;
pub mod starting;
pub mod undo_log;
pub mod workloads;
pub mod write_back;

pub use crate::cluster::sample::{ENCRYPTED, SampleTarget, resource};
pub use etcd_sync_config::options;
pub use etcd_sync_core::link::side::Side;
