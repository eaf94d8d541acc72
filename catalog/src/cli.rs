//! The command line.

use std::process::ExitCode;

use clap::{CommandFactory, Parser};
use common_runtime::Program;
use common_runtime::logging::LogArgs;

use crate::commands::{Command, Common};

/// Search the objects of Kubernetes clusters, also of one that is down.
#[derive(Clone, Debug, Parser)]
#[command(name = "etcd-sync-catalog", version, max_term_width = 120)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    common: Common,
    #[command(flatten)]
    log: LogArgs,
}

/// Runs the catalog with this process's command line.
pub fn run() -> ExitCode {
    let cli = Cli::parse();
    Program::new("etcd-sync-catalog", cli.log.into()).run(async || cli.command.run(cli.common).await)
}

/// The definition of the command line, for documentation and completions.
pub fn command_line() -> clap::Command {
    Cli::command()
}
