//! The executing half of the commands. Each has a module with its name, which holds its flags and all code that only it uses.

pub mod accept;
pub mod activate;
pub mod before_uninstall;
pub mod bootstrap;
pub mod check;
pub mod completion;
pub mod config;
pub mod console;
pub mod dns;
pub mod drill;
pub mod failover;
pub mod journal;
pub mod plan;
pub mod preflight;
pub mod prune;
pub mod rejoin;
pub mod repair;
pub mod restart_services;
pub mod restore;
pub mod revisions;
pub mod run;
pub mod sign;
pub mod status;
pub mod switchover;
pub mod undo;
pub mod unlink;
