//! Help screens. `-h` fits one screen: a summary, the command's own flags and two examples. `--help` has the details.

mod topics;

use std::ffi::OsString;

use clap::builder::styling::Style;
use clap::error::ErrorKind;
use clap::{Arg, Command, Parser};
use common_text::wrap;

pub use self::topics::Topic;
use crate::config::{ConfigError, Environment, Sources};

/// Maximum width of the short help.
pub const WIDTH: usize = common_text::WIDTH;

/// Maximum number of lines of the short help.
pub const LINES: usize = 45;

/// Maximum width of the name column. A longer name gets its own line.
const NAME_WIDTH_MAX: usize = 30;

/// The parts of a program's help that clap's definitions cannot hold.
#[derive(Clone, Copy, Debug)]
pub struct Help {
    /// Headings and names of the top-level commands, in the order in which they are listed.
    pub groups: &'static [(&'static str, &'static [&'static str])],
    /// Headings of the flags that several commands share. The short help omits these flags and all global ones.
    pub shared_headings: &'static [&'static str],
    /// The help topics. With any, `--help` names them instead of describing the global and the shared flags.
    pub topics: &'static [Topic],
    /// One page for the program and one for each command.
    pub pages: &'static [Page],
}

/// Examples and exit codes of one command.
#[derive(Clone, Copy, Debug)]
pub struct Page {
    /// The command as it is typed, with the program's name.
    pub command: &'static str,
    /// Headings of shared flags that this command's short help still shows.
    pub own_headings: &'static [&'static str],
    /// The purpose and the command line of each example.
    pub examples: [(&'static str, &'static str); 2],
    /// Exit codes and their meanings.
    pub exit_codes: &'static [(u8, &'static str)],
}

impl Help {
    /// Parses like [`Sources::parse`], and answers `-h`, `--help` and `help` with these screens.
    ///
    /// # Errors
    /// Invalid input, or a request for help or the version.
    pub fn parse<C: Parser>(
        &self,
        sources: &Sources,
        args: impl IntoIterator<Item = impl Into<OsString>>,
        environment: &Environment,
    ) -> Result<C, ConfigError> {
        let mut args: Vec<OsString> = args.into_iter().map(Into::into).collect();
        if !self.topics.is_empty() && args.get(1).is_some_and(|word| word == "help") {
            args.remove(1);
            if let Some(topic) = self.topics.iter().find(|topic| args.get(1).is_some_and(|word| word == topic.name)) {
                let text = self.topic_text(topic, &C::command(), sources);
                return Err(C::command()
                    .override_help(text)
                    .try_get_matches_from(["", "--help"])
                    .map_or_else(ConfigError::from, |_| clap::Error::new(ErrorKind::DisplayHelp).into()));
            }
            args.push("--help".into());
        }
        let error = match sources.parse(&args, environment) {
            Err(ConfigError::CommandLine(error)) if is_help(&error) => error,
            other => return other,
        };
        let program = C::command();
        let command = if !args.iter().any(|arg| arg == "--help") {
            let globals = global_flags(&program);
            self.with_short_help(program, "", globals)
        } else if self.topics.is_empty() {
            self.with_grouped_commands(self.describe(sources, sources.document(program)))
        } else {
            self.with_own_flags(program, "", sources)
        };
        Err(command.try_get_matches_from(&args).err().filter(is_help).unwrap_or(error).into())
    }

    /// Adds the examples, the exit codes and the rules for variables to the long help of every command.
    pub fn describe(&self, sources: &Sources, command: Command) -> Command {
        self.with_long_help(command, "", sources)
    }

    /// Finds the help page for a full command name.
    pub fn page(&self, command: &str) -> Option<&Page> {
        self.pages.iter().find(|page| page.command == command)
    }

    fn with_long_help(&self, command: Command, parent: &str, sources: &Sources) -> Command {
        let name = full_name(parent, &command);
        let style = *command.get_styles().get_header();
        let mut text = self.examples_and_exit_codes(&command, &name);
        text +=
            &section(style, "Variables and the configuration file", &wrap(&sources.explanation(&command), "  ", "  "));
        let command = command.after_long_help(text.trim().to_owned());
        command.mut_subcommands(|inner| self.with_long_help(inner, &name, sources))
    }

    fn examples_and_exit_codes(&self, command: &Command, name: &str) -> String {
        let Some(page) = self.page(name) else { return String::new() };
        let style = *command.get_styles().get_header();
        let codes = page.exit_codes.iter().map(|(code, meaning)| (code.to_string(), (*meaning).to_owned()));
        section(style, "Examples", &examples(page)) + &section(style, "Exit codes", &columns(&Vec::from_iter(codes), 1))
    }

    /// Divides a command's visible arguments into the shared ones and its own. Global flags are in neither list.
    fn shared_and_own<'a>(&self, command: &'a Command, name: &str) -> (Vec<&'a Arg>, Vec<&'a Arg>) {
        let own_headings = self.page(name).map_or(&[][..], |page| page.own_headings);
        let is_shared = |heading: &str| self.shared_headings.contains(&heading) && !own_headings.contains(&heading);
        let visible = command.get_arguments().filter(|arg| !arg.is_hide_set() && !arg.is_global_set());
        visible.partition(|arg| arg.get_help_heading().is_some_and(is_shared))
    }

    /// Replaces clap's single list of commands with the groups.
    fn with_grouped_commands(&self, command: Command) -> Command {
        if self.groups.is_empty() {
            return command;
        }
        let groups = self.commands(&command, true);
        let usage = command.clone().render_usage().to_string();
        let template =
            format!("{{about-with-newline}}\n{{usage-heading}} {{usage}}\n{groups}\n{{all-args}}{{after-help}}");
        let usage = usage.trim_start_matches("Usage: ").to_owned();
        command.help_template(template).override_usage(usage).mut_subcommands(|inner| inner.hide(true))
    }

    fn with_short_help(&self, command: Command, parent: &str, globals: &str) -> Command {
        let name = full_name(parent, &command);
        let text = self.short_help(&command, &name, parent.is_empty(), globals);
        command.override_help(text).mut_subcommands(|inner| self.with_short_help(inner, &name, globals))
    }

    fn short_help(&self, command: &Command, name: &str, is_root: bool, globals: &str) -> String {
        let page = self.page(name);
        let style = *command.get_styles().get_header();
        let (shared, own) = self.shared_and_own(command, name);
        let (positionals, flags): (Vec<&Arg>, Vec<&Arg>) = own.into_iter().partition(|arg| arg.is_positional());

        let mut text = wrap(&summary(command), "", "") + &usage(command, name, &positionals);
        text += &self.commands(command, is_root);
        text += &section(style, "Arguments", &arguments(&positionals));
        text += &section(style, "Options", &arguments(&flags));
        text += &section(style, "Examples", &page.map(examples).unwrap_or_default());

        let mut headings: Vec<&str> = shared.iter().filter_map(|arg| arg.get_help_heading()).collect();
        headings.dedup();
        let shared = [&[globals], &headings[..]].concat().join(", ");
        let pointer = if command.has_subcommands() {
            format!("Run '{name} COMMAND -h' for its flags, or '{name} --help' for more.")
        } else {
            format!("Run '{name} --help' for more flags ({shared}), defaults and exit codes.")
        };
        text + "\n" + &wrap(&pointer, "", "")
    }

    /// The visible subcommands with their summaries. Those of the program itself are grouped.
    fn commands(&self, command: &Command, is_root: bool) -> String {
        let style = *command.get_styles().get_header();
        let visible: Vec<&Command> = command.get_subcommands().filter(|inner| !inner.is_hide_set()).collect();
        let width = visible.iter().map(|inner| inner.get_name().len()).max().unwrap_or_default();
        let row = |inner: &Command| (inner.get_name().to_owned(), summary(inner));
        if !is_root || self.groups.is_empty() {
            return section(style, "Commands", &columns(&visible.into_iter().map(row).collect::<Vec<_>>(), width));
        }
        let group = |(heading, names): &(&str, &[&str])| {
            let rows: Vec<_> = names.iter().filter_map(|name| command.find_subcommand(name)).map(row).collect();
            section(style, heading, &columns(&rows, width))
        };
        self.groups.iter().map(group).collect()
    }
}

/// Summarizes a program's global flags for the last line of the short help.
fn global_flags(program: &Command) -> &'static str {
    let mut flags = program.get_arguments().filter(|arg| arg.is_global_set()).filter_map(Arg::get_long);
    if flags.any(|flag| flag.ends_with("endpoints")) { "--config, endpoints" } else { "--config, logging" }
}

fn usage(command: &Command, name: &str, positionals: &[&Arg]) -> String {
    let style = *command.get_styles().get_header();
    let mut text = format!("\n{style}Usage:{style:#} {name} [OPTIONS]");
    text.extend(positionals.iter().map(|arg| format!(" {}", synopsis(arg))));
    text + if command.has_subcommands() { " <COMMAND>\n" } else { "\n" }
}

fn is_help(error: &clap::Error) -> bool {
    matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand)
}

fn full_name(parent: &str, command: &Command) -> String {
    format!("{parent} {}", command.get_name()).trim_start().to_owned()
}

fn summary(command: &Command) -> String {
    command.get_about().map(ToString::to_string).unwrap_or_default()
}

/// Formats a help section, or returns an empty string if the body is empty.
fn section(style: Style, heading: &str, body: &str) -> String {
    if body.is_empty() { String::new() } else { format!("\n{style}{heading}:{style:#}\n{body}") }
}

fn examples(page: &Page) -> String {
    page.examples.iter().map(|(purpose, line)| format!("  # {purpose}\n  {line}\n")).collect()
}

fn arguments(args: &[&Arg]) -> String {
    let row = |arg: &&Arg| (synopsis(arg), arg.get_help().map(ToString::to_string).unwrap_or_default());
    let rows: Vec<(String, String)> = args.iter().map(row).collect();
    let width = rows.iter().map(|(name, _)| name.len()).filter(|width| *width <= NAME_WIDTH_MAX).max();
    columns(&rows, width.unwrap_or(NAME_WIDTH_MAX))
}

/// An argument as it is typed. A switch is shown without a value, unless it is on by default.
fn synopsis(arg: &Arg) -> String {
    let value = arg.get_value_names().and_then(|names| names.first()).map(ToString::to_string).unwrap_or_default();
    let Some(long) = arg.get_long() else {
        return if arg.is_required_set() { format!("<{value}>") } else { format!("[{value}]") };
    };
    let flag = arg.get_short().map_or_else(|| format!("--{long}"), |short| format!("-{short}, --{long}"));
    match (arg.is_require_equals_set(), arg.get_default_values()) {
        (true, [default]) if default == "true" => format!("{flag}=BOOL"),
        (true, _) => flag,
        (false, _) => format!("{flag} {value}").trim_end().to_owned(),
    }
}

/// Names in a column of `width` characters, each followed by its wrapped text.
fn columns(rows: &[(String, String)], width: usize) -> String {
    let indent = " ".repeat(width + 4);
    let row = |(name, text): &(String, String)| {
        if name.len() <= width {
            wrap(text, &format!("  {name:width$}  "), &indent)
        } else {
            format!("  {name}\n{}", wrap(text, &indent, &indent))
        }
    };
    rows.iter().map(row).collect()
}
