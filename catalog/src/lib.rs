//! `etcd-sync-catalog`: keeps the objects of Kubernetes clusters in a SQL database, and searches them.
//!
//! This crate has the command line, and starts the components. The feeds, the controllers, the database and the API
//! each have their own crate below `catalog/`.

mod cli;
mod commands;
mod help;
mod output;
mod reader;
mod upstream_flags;

pub use cli::{command_line, run};
