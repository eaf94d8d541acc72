//! The command line.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use common_runtime::Program;
use common_runtime::config::{ConfigError, Environment};
use common_runtime::logging::LogArgs;
use etcd_sync_fleet_api::flags::{SOURCES, log_config};
use etcd_sync_fleet_api::local;

use crate::commands::{approve, check};
use crate::help::HELP;
use crate::links;
use crate::run::RunArgs;

const PROGRAM: &str = "etcd-sync-hub";

/// The runtime's thread count. With two, tunnel traffic does not block Lease renewal.
const WORKER_THREADS: usize = 2;

/// Register child clusters, show their links, and reach them through tunnels.
#[derive(Debug, Parser)]
#[command(name = PROGRAM, bin_name = PROGRAM, version, max_term_width = 120)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    /// YAML file with settings. Each key is a flag without the leading dashes
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Kubeconfig of the parent. Default: KUBECONFIG, the pod's service account, or ~/.kube/config
    #[arg(long, global = true, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    #[command(flatten)]
    log: LogArgs,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the hub (the default command)
    Run(Box<RunArgs>),
    /// Report missing prerequisites
    Check(check::Args),
    /// Approve a cluster's key
    Approve(approve::Args),
    /// List the links of all clusters, the worst first.
    ///
    /// The exit code is 0 if all links are healthy, 1 if any is unhealthy, and otherwise 2.
    Links(links::ListArgs),
}

/// Runs the hub with this process's command line.
pub fn run() -> ExitCode {
    let cli = match parse(std::env::args_os(), &SOURCES.environment(&[])) {
        Ok(cli) => cli,
        Err(error) => return error.report(),
    };
    Program { worker_threads: WORKER_THREADS, ..Program::new(PROGRAM, log_config(cli.log)) }.run(async || {
        let parent = local::connect("parent", cli.kubeconfig.as_deref()).await?;
        match cli.command {
            Command::Run(args) => crate::run::run(*args, parent).await.map(|()| ExitCode::SUCCESS),
            Command::Check(args) => check::run(&args, &parent).await,
            Command::Approve(args) => approve::run(&args, &parent).await.map(|()| ExitCode::SUCCESS),
            Command::Links(args) => links::list(args, parent.client()).await,
        }
    })
}

/// The definition of the command line, for documentation and completions.
pub fn command_line() -> clap::Command {
    HELP.describe(&SOURCES, Cli::command())
}

fn parse(args: impl IntoIterator<Item = impl Into<OsString>>, environment: &Environment) -> Result<Cli, ConfigError> {
    let mut args: Vec<OsString> = args.into_iter().map(Into::into).collect();
    if !args.is_empty() && !selects_command(&args) {
        args.insert(1, "run".into());
    }
    HELP.parse(&SOURCES, args, environment)
}

/// Whether the arguments ask for help or the version, or have a word that is neither a flag nor its value.
fn selects_command(args: &[OsString]) -> bool {
    args.get(1).is_some_and(|first| ["-h", "--help", "-V", "--version"].iter().any(|flag| first == flag))
        || args.windows(2).any(|pair| {
            let previous = pair[0].to_string_lossy();
            let word = pair[1].to_string_lossy();
            !word.starts_with('-') && (!previous.starts_with('-') || previous.contains('='))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(line: &str) -> Result<Command, ConfigError> {
        parse(line.split(' '), &Environment::new()).map(|cli| cli.command)
    }

    #[test]
    fn run_is_the_default_command() {
        for line in ["hub", "hub run", "hub --kubeconfig check", "hub --kubeconfig=a --approval manual"] {
            assert!(matches!(command(line), Ok(Command::Run(_))), "{line}");
        }
        assert!(matches!(command("hub --kubeconfig a check"), Ok(Command::Check(_))));
        assert!(command("hub chek").unwrap_err().to_string().contains("'check'"));
    }

    #[test]
    fn every_command_has_help_with_valid_examples() {
        SOURCES.document(command_line()).debug_assert();
        for name in Cli::command().get_subcommands().map(clap::Command::get_name) {
            assert!(HELP.page(&format!("{PROGRAM} {name}")).is_some(), "{name}");
            let short = command(&format!("hub {name} -h")).unwrap_err().to_string();
            assert!(short.lines().count() <= common_runtime::help::LINES, "{short}");
            assert!(!short.contains("endpoints"), "{short}");
        }
        for (_, example) in HELP.pages.iter().flat_map(|page| page.examples) {
            let line = example.replace("$ID", "00000000-0000-4000-8000-000000000001").replace("$KEY", &"a".repeat(32));
            command(&line).unwrap_or_else(|error| panic!("{example}: {error}"));
        }
    }
}
