//! Registers its cluster with a parent, reports its state, and opens the tunnel.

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
