//! What the two programs have in common: flags, environment and file turned into a validated configuration, the log, the
//! wish to stop, the HTTP server, metrics, certificates, and the frame of `main`.

pub mod args;
pub mod certificates;
pub mod config;
pub mod logging;
pub mod reload;
mod start;

pub use start::{FAILED, start};
