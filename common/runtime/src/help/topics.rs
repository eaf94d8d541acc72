//! The long help of a program with help topics. A topic describes shared flags once, and each command names it.

use std::collections::BTreeSet;
use std::fmt::Write;

use clap::{Arg, Command};
use common_text::wrap;

use super::{Help, columns, full_name, section, synopsis};
use crate::config::Sources;

/// The indentation of a flag's description.
const INDENT: &str = "      ";

/// A group of shared flags, which `PROGRAM help NAME` describes.
#[derive(Clone, Copy, Debug)]
pub struct Topic {
    pub name: &'static str,
    pub summary: &'static str,
    /// The headings of its flags. The empty heading selects the global flags that have none, and adds the rules for
    /// variables and the configuration file.
    pub headings: &'static [&'static str],
}

impl Topic {
    fn has(&self, arg: &Arg) -> bool {
        self.headings.contains(&arg.get_help_heading().unwrap_or_default())
    }
}

impl Help {
    /// The page of a topic. `program` is the definition of the whole command line.
    pub(super) fn topic_text(&self, topic: &Topic, program: &Command, sources: &Sources) -> String {
        let style = *program.get_styles().get_header();
        let mut flags = self.shared_flags(program);
        let mut seen = BTreeSet::new();
        flags.retain(|arg| topic.has(arg) && seen.insert(arg.get_long()));
        let mut text = wrap(topic.summary, "", "");
        for &heading in topic.headings {
            let listed = flags.iter().filter(|arg| arg.get_help_heading().unwrap_or_default() == heading);
            let body: String = listed.map(|arg| description(arg, sources)).collect();
            text += &section(style, if heading.is_empty() { "Options" } else { heading }, &body);
        }
        if topic.headings.contains(&"") {
            let rules = wrap(&sources.explanation(program), "  ", "  ");
            text += &section(style, "Variables and the configuration file", &rules);
        }
        text
    }

    /// Gives every command a long help with only its own flags.
    pub(super) fn with_own_flags(&self, command: Command, parent: &str, sources: &Sources) -> Command {
        let name = full_name(parent, &command);
        let text = self.long_help(&command, &name, sources);
        command.override_help(text).mut_subcommands(|inner| self.with_own_flags(inner, &name, sources))
    }

    fn long_help(&self, command: &Command, name: &str, sources: &Sources) -> String {
        let style = *command.get_styles().get_header();
        let program = name.split(' ').next().unwrap_or(name);
        let is_root = name == program;
        let (shared, own) = self.shared_and_own(command, name);
        let (positionals, flags): (Vec<&Arg>, Vec<&Arg>) = own.into_iter().partition(|arg| arg.is_positional());
        let describe = |args: &[&Arg]| args.iter().map(|arg| description(arg, sources)).collect::<String>();

        let about = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
        let mut text = wrap(&about, "", "") + &super::usage(command, name, &positionals);
        text += &self.commands(command, is_root);
        text += &section(style, "Arguments", &describe(&positionals));
        text += &section(style, "Options", &describe(&flags));
        text += &self.examples_and_exit_codes(command, name);
        if is_root {
            let rows = Vec::from_iter(self.topics.iter().map(|topic| (topic.name.into(), topic.summary.into())));
            let width = self.topics.iter().map(|topic| topic.name.len()).max().unwrap_or_default();
            let pointer = format!("Run '{program} help TOPIC' or '{program} help COMMAND' for the flags.");
            return text + &section(style, "Help topics", &columns(&rows, width)) + "\n" + &wrap(&pointer, "", "");
        }
        let is_global = |topic: &Topic| !topic.headings.iter().any(|heading| self.shared_headings.contains(heading));
        let topics = self.topics.iter().filter(|topic| is_global(topic) || shared.iter().any(|arg| topic.has(arg)));
        let names = Vec::from_iter(topics.map(|topic| topic.name)).join(", ");
        text + "\n" + &wrap(&format!("More flags, in '{program} help TOPIC': {names}."), "", "")
    }

    /// The visible flags that are global or have a shared heading, of a command and all below it.
    fn shared_flags<'a>(&self, command: &'a Command) -> Vec<&'a Arg> {
        let is_shared = |arg: &&Arg| {
            arg.is_global_set() || arg.get_help_heading().is_some_and(|heading| self.shared_headings.contains(&heading))
        };
        let own = command.get_arguments().filter(|arg| !arg.is_hide_set()).filter(is_shared);
        own.chain(command.get_subcommands().flat_map(|inner| self.shared_flags(inner))).collect()
    }
}

/// One paragraph for an argument: how it is typed, its whole text, its values and its default.
fn description(arg: &Arg, sources: &Sources) -> String {
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let mut text = format!("{}.", help.trim_end().trim_end_matches('.'));
    let is_switch = arg.is_require_equals_set();
    let values = arg.get_possible_values();
    let values = Vec::from_iter(values.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name()));
    if !is_switch && !values.is_empty() {
        let _ = write!(text, " One of: {}.", values.join(", "));
    }
    let defaults = Vec::from_iter(arg.get_default_values().iter().map(|value| value.to_string_lossy()));
    if !(defaults.is_empty() || is_switch && defaults == ["false"]) {
        let _ = write!(text, " Default: {}.", defaults.join("; "));
    }
    for alias in arg.get_visible_aliases().unwrap_or_default() {
        let _ = write!(text, " Also --{alias}.");
    }
    if arg.get_long().is_some_and(|flag| sources.confirmations.contains(&flag)) {
        text += " [command line only]";
    }
    let style = *clap::builder::Styles::styled().get_literal();
    wrap(&text, &format!("  {style}{}{style:#}  ", synopsis(arg)), INDENT)
}
