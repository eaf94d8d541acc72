//! Shared program setup: configuration, start and shutdown, logs, traces, metrics, input files, retries and progress.
//! Text for terminals is in the pure crate [`common_text`].
//!
//! ```no_run
//! use std::process::ExitCode;
//!
//! use clap::Parser;
//! use common_runtime::config::Sources;
//! use common_runtime::logging::LogArgs;
//! use common_runtime::{Program, Shutdown};
//!
//! #[derive(Parser)]
//! struct Cli {
//!     #[command(flatten)]
//!     log: LogArgs,
//! }
//!
//! fn main() -> ExitCode {
//!     let sources = Sources::new("WAITER_");
//!     let cli: Cli = match sources.parse(std::env::args_os(), &sources.environment(&[])) {
//!         Ok(cli) => cli,
//!         Err(error) => return error.report(),
//!     };
//!     Program::new("waiter", cli.log.into()).run(async || {
//!         Shutdown::on_signals()?.requested().await;
//!         Ok::<_, std::io::Error>(ExitCode::SUCCESS)
//!     })
//! }
//! ```

pub mod clock;
pub mod color;
pub mod config;
pub mod countdown;
pub mod flags;
pub mod help;
pub mod input;
pub mod interrupt;
mod journald;
mod lock;
pub mod logging;
pub mod metrics;
mod notes;
pub mod pem;
mod program;
pub mod progress;
pub mod random;
mod restart;
pub mod retry;
pub mod shell;
mod shutdown;
mod signals;
pub mod stdout;
pub mod task;
pub mod traces;

pub use lock::lock;
pub use program::Program;
pub use restart::Restart;
pub use shutdown::{Shutdown, ShutdownGuard};
pub use stdout::EXIT_FAILURE;
