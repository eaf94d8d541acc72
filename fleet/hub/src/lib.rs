//! Registers child clusters, shows their links, and reaches them through tunnels.
//!
//! The hub runs in the parent cluster. Its controllers, aggregated API, web page and commands belong here, and their
//! decisions in [`etcd_sync_fleet_core`].

mod api;
mod cache;
mod cli;
mod cluster_api;
mod commands;
mod context;
mod distribution;
mod health;
mod heartbeat;
mod help;
mod links;

mod push;
mod registration;
mod role;
mod routing;
mod run;
mod services;
mod shadow;
mod subscriptions;
mod tunnel;

pub use cli::{command_line, run};
