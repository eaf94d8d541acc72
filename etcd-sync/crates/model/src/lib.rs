//! The state of a pair, its differences, and the rules of recovery. Code belongs here if it has no I/O, clock or async,
//! and the daemon or the monitor needs it as well as a command. The record of replication is in
//! [`etcd_sync_core::link`], and the plan of a single command is in that command's folder.

pub mod access;
mod command;
pub mod compare;
pub mod damage;
pub mod direction;
pub mod fields;
pub mod findings;
pub mod hiding;
pub mod hook_record;
pub mod journal;
pub mod observation;
pub mod promotion;
pub mod read_error;
pub mod recovery;
pub mod rewind;
pub mod role_change;
pub mod saved;
pub mod situation;
pub mod snapshot;
pub mod status;
pub mod verdict;
pub mod workloads;
