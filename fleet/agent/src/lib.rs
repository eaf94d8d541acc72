//! Registers its cluster with a parent, reports its state, and opens the tunnel.
//!
//! The agent runs in a child cluster. Its decisions belong in [`etcd_sync_fleet_core`], and the resources that it
//! shares with the hub in [`etcd_sync_fleet_api`].

mod cli;
mod context;
mod deploy;
mod exports;
mod link;
mod parent;
mod run;
mod status;
mod storage;
mod tunnel;

pub use cli::{command_line, run};
