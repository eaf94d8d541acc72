//! The links of all clusters: the page, the metrics and the command `links`. The page's listener also serves the probes.

mod cache;
mod command;
mod metrics;
mod server;
mod source;

pub use command::{ListArgs, list};
pub use server::{Args, serve};
