//! The state of a pair, and the formats in which commands and the monitor store it. No I/O, clock or async.
//!
//! Code belongs here if the daemon or the monitor needs it, as well as a command. The record of replication itself is
//! in [`etcd_sync_core::link`], and the commands' plans and wording are in `etcd-sync-planner`.

pub mod damage;
pub mod direction;
pub mod fact;
pub mod findings;
pub mod fixture;
pub mod hook_record;
pub mod journal;
pub mod role_change;
pub mod saved;
pub mod situation;
pub mod snapshot;
pub mod verdict;
