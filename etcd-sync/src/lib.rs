//! The commands of `etcd-sync`. Each is a folder in `commands/`, with its flags, its pure plan and its execution. The
//! other folders hold what several commands share. Continuous replication belongs in [`etcd_sync_daemon`], and
//! operations that the daemon or the monitor needs too belong in [`etcd_sync_pair`].

mod checks;
mod cli;
mod commands;
#[cfg(test)]
mod fixture;
mod flags;
mod kubernetes;
mod output;
mod saved;
mod switch;
mod write_back;

use std::process::ExitCode;

use clap::CommandFactory;
use common_runtime::config::ConfigError;
use etcd_sync_config::host::report_invalid_settings;

use crate::cli::dispatch::dispatch;
use crate::cli::format::reporter_without_config;
use crate::cli::invocation::Invocation;
pub use crate::commands::completion::script as completion_script;

/// The standby's etcd is the bottleneck, so a second thread would only cost CPU time and memory.
const WORKER_THREADS: usize = 1;

/// Runs the command that this process was started with.
pub fn run() -> ExitCode {
    match Invocation::load() {
        Ok(_) if etcd_sync_config::environment::is_config_check() => ExitCode::SUCCESS,
        Ok(invocation) => {
            let reporter = invocation.command.reporter().install();
            let program = invocation.config.program("etcd-sync", WORKER_THREADS);
            let code = program.run(async || dispatch(invocation, reporter).await);
            reporter.fail_to_start("the program could not start. The reason is on stderr");
            code
        }
        Err(error @ ConfigError::CommandLine(_)) => report_invalid_settings(&error),
        // An installation with an invalid configuration has never worked, so do not block its removal.
        Err(error) if std::env::args().nth(1).as_deref() == Some("before-uninstall") => {
            common_runtime::stdout::exit_code(
                "etcd-sync",
                commands::before_uninstall::allow_unchecked(&error.to_string()).into(),
            )
        }
        Err(error) => {
            let reporter = reporter_without_config(std::env::args_os(), &etcd_sync_config::environment::read());
            reporter.fail_to_start(&error.to_string());
            report_invalid_settings(&error)
        }
    }
}

/// The definition of the command line, for documentation and completions.
pub fn command_line() -> clap::Command {
    cli::help::HELP.describe(&etcd_sync_config::SOURCES, cli::args::Cli::command())
}

/// The functions that integration tests call against real servers.
#[doc(hidden)]
pub mod tested {
    pub use crate::commands::config::plan::{Files, sources};
    pub use crate::commands::prune::plan::{PruneResult, deletion_txn};
    pub use crate::kubernetes::lookup::nslookup;
    pub use crate::kubernetes::lookup::plan::LookupFailure;
    pub use crate::kubernetes::machines::{Machine, machines};
    pub use crate::kubernetes::restart::plan::RestartPlan;
    pub use crate::kubernetes::restart::{Search, execute, restart_coredns};
}
