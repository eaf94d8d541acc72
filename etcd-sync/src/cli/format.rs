//! Finds the output format that a command line requests.

use std::ffi::OsString;
use std::path::Path;

use clap::parser::ValueSource;
use clap::{ArgMatches, Command, CommandFactory, ValueEnum, value_parser};
use common_runtime::config::{Environment, parse_settings};
use common_runtime::input::{CONFIG_BYTES_MAX, read_text};
use etcd_sync_config::SOURCES;

use super::args::Cli;
use super::invocation::CommandConfig;
use crate::commands::rewind::flags::RewindArgs;
use crate::flags::output::{FileOrStdout, TableOutput};
use crate::output::Reporter;

const OUTPUT: &str = "output";

impl CommandConfig {
    pub fn reporter(&self) -> Reporter {
        let backup = match self {
            CommandConfig::Accept(accept) => &accept.backup,
            CommandConfig::Discard(discard) => &discard.save_to,
            CommandConfig::Failover(_, _, rewind) => &rewind.backup,
            CommandConfig::Prune(prune) => &prune.backup,
            CommandConfig::Rejoin(rejoin) => &rejoin.backup,
            CommandConfig::Restore(restore) => &restore.shared.backup,
            CommandConfig::Rewind(RewindArgs::Restore(restore)) => &restore.shared.backup,
            CommandConfig::Revisions(revisions) if revisions.prepare => &revisions.script,
            _ => &None,
        };
        let streams_data = *backup == Some(FileOrStdout::Stdout);
        Reporter { format: self.profile().format, streams_data }
    }
}

/// The reporter for a command whose configuration is invalid. Only the settings that select the output are read.
pub fn reporter_without_config(args: impl IntoIterator<Item = OsString>, environment: &Environment) -> Reporter {
    let command = accept_any_values(SOURCES.document(Cli::command())).ignore_errors(true);
    let Ok(matches) = command.try_get_matches_from(args) else { return Reporter::default() };
    let mut matches = &matches;
    while let Some((_, subcommand)) = matches.subcommand() {
        matches = subcommand;
    }
    if matches.try_get_raw(OUTPUT).is_ok_and(|values| values.is_some()) {
        let setting = |flag| flag_or_variable(matches, environment, flag);
        let format = setting(OUTPUT).or_else(|| format_in_file(Path::new(&setting("config")?)));
        let format = format.and_then(|format| TableOutput::from_str(format.to_str()?, false).ok());
        let is_stdout = |flag| matches.try_get_raw(flag).is_ok() && setting(flag).is_some_and(|value| value == "-");
        let streams_data = is_stdout("backup") || is_stdout("save_to");
        return Reporter { format: format.unwrap_or_default(), streams_data };
    }
    Reporter::default()
}

fn accept_any_values(command: Command) -> Command {
    let command = command
        .mut_args(|arg| if arg.get_action().takes_values() { arg.value_parser(value_parser!(OsString)) } else { arg });
    command.mut_subcommands(accept_any_values)
}

fn flag_or_variable(matches: &ArgMatches, environment: &Environment, flag: &str) -> Option<OsString> {
    match matches.value_source(flag) {
        Some(ValueSource::CommandLine) => matches.get_one::<OsString>(flag).cloned(),
        _ => environment.get(&SOURCES.variable(flag)).filter(|value| !value.is_empty()).cloned(),
    }
}

fn format_in_file(file: &Path) -> Option<OsString> {
    // A pipe cannot be read a second time.
    if !file.is_file() {
        return None;
    }
    let text = read_text(file, CONFIG_BYTES_MAX).ok()?;
    parse_settings(&text).ok()?.remove(OUTPUT)?.pop().map(OsString::from)
}
