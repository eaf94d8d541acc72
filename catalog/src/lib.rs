//! `etcd-sync-catalog`: keeps the objects of Kubernetes clusters in a SQL database, and searches them.

mod cli;
mod commands;
mod help;

pub use cli::{command_line, run};
