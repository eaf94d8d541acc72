//! Registers child clusters, shows their links, and reaches them through tunnels.

mod api;
mod cache;
mod cli;
mod commands;
mod context;
mod heartbeat;
mod help;
mod links;
mod pod_label;
mod registration;
mod role;
mod run;
mod tunnel;

pub use cli::{command_line, run};
