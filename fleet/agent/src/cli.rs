//! The command line.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, Parser};
use common_runtime::Program;
use common_runtime::help::{Help, Page};
use common_runtime::logging::LogArgs;
use etcd_sync_fleet_api::flags::{SOURCES, log_config};

use crate::run::RunArgs;

const PROGRAM: &str = "etcd-sync-agent";

const HELP: Help = Help {
    groups: &[],
    shared_headings: &["Status", "Link", "Leader election"],
    topics: &[],
    pages: &[Page {
        command: PROGRAM,
        own_headings: &[],
        examples: [
            (
                "Register with a name and a label",
                "etcd-sync-agent --cluster-reg-name edge-1 --cluster-labels region=eu",
            ),
            ("Open the tunnel", "etcd-sync-agent --feature-gates SocketConnection=true"),
        ],
        exit_codes: &[(0, "Stopped by a signal."), (2, "Invalid settings or another error.")],
    }],
};

/// Register this cluster with a parent, report its state, and open the tunnel.
#[derive(Parser)]
#[command(name = PROGRAM, bin_name = PROGRAM, version, max_term_width = 120)]
struct Cli {
    /// YAML file with settings. Each key is a flag without the leading dashes
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    log: LogArgs,
    #[command(flatten)]
    args: RunArgs,
}

/// Runs the agent with this process's command line.
pub fn run() -> ExitCode {
    let cli: Cli = match HELP.parse(&SOURCES, std::env::args_os(), &SOURCES.environment(&[])) {
        Ok(cli) => cli,
        Err(error) => return error.report(),
    };
    Program::new(PROGRAM, log_config(cli.log)).run(async || crate::run::run(cli.args).await.map(|()| ExitCode::SUCCESS))
}

/// The definition of the command line, for documentation and completions.
pub fn command_line() -> clap::Command {
    HELP.describe(&SOURCES, Cli::command())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_help_is_short_and_has_valid_examples() {
        SOURCES.document(command_line()).debug_assert();
        let short = HELP.parse::<Cli>(&SOURCES, [PROGRAM, "-h"], &[].into()).err().unwrap().to_string();
        assert!(short.lines().count() <= common_runtime::help::LINES, "{short}");
        for (_, example) in HELP.pages[0].examples {
            assert!(Cli::try_parse_from(example.split(' ')).is_ok(), "{example}");
        }
    }
}
