//! Merges the command line, the environment and the file. Values from the last two are appended to the command line, so that one set of
//! value parsers validates all three.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, Parser};

use super::error::ConfigError;
use super::{Environment, Settings, file, lists};

/// The flag that names the file. A program that wants a file declares it as a global `Option<PathBuf>`.
const CONFIG: &str = "config";

/// Where a program's flags may come from.
#[derive(Clone, Copy, Debug)]
pub struct Sources {
    /// Prefix of the environment variables, such as `APP_`.
    pub env_prefix: &'static str,
    /// Flags that confirm a plan. They count only on the command line, because a shared file would confirm every plan.
    pub confirmations: &'static [&'static str],
    /// Keys of other programs that share the file. They are ignored, while an unknown key is an error.
    pub shared_keys: &'static [&'static str],
    /// Known variables that do not correspond to flags, without the prefix. Any other one causes a warning or an error.
    pub other_variables: &'static [&'static str],
    /// The subcommand that creates the config file, and so ignores a config path in the environment.
    pub file_creator: Option<&'static str>,
    /// Subcommands that read neither variables nor the file, so that they work when those are invalid.
    pub standalone: &'static [&'static str],
    /// Subcommands that refuse an unknown variable, because it may be meant to keep data from being copied.
    pub copying: &'static [&'static str],
    /// Subcommands that must work in an emergency, and so only warn of an unknown key in the file.
    pub urgent: &'static [&'static str],
    /// Flags without a default for which an empty list in the file means `none`, instead of "not set".
    pub empty_lists: &'static [&'static str],
}

impl Sources {
    /// Creates the default sources for a program with its own config file.
    pub const fn new(env_prefix: &'static str) -> Sources {
        Sources {
            env_prefix,
            confirmations: &[],
            shared_keys: &[],
            other_variables: &[],
            file_creator: None,
            standalone: &[],
            copying: &[],
            urgent: &[],
            empty_lists: &[],
        }
    }

    /// Reads this process's variables that have the prefix or are named in `others`.
    pub fn environment(&self, others: &[&str]) -> Environment {
        std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value)))
            .filter(|(name, _)| name.starts_with(self.env_prefix) || others.contains(&name.as_str()))
            .collect()
    }

    /// Parses all layers. The first argument is the program's name.
    ///
    /// # Errors
    /// Invalid input, or a request for help or the version. [`ConfigError::report`] prints either.
    pub fn parse<C: Parser>(
        &self,
        args: impl IntoIterator<Item = impl Into<OsString>>,
        environment: &Environment,
    ) -> Result<C, ConfigError> {
        let mut args: Vec<OsString> = args.into_iter().map(Into::into).collect();
        let command = self.document(C::command());
        lists::normalize_list_arguments(&command, &mut args);
        refuse_synonyms(&command, &args)?;
        let matches = command.clone().try_get_matches_from(&args)?;
        let (commands, all_matches) = selected_commands(&command, &matches);
        let subcommands: Vec<&str> = commands.iter().skip(1).map(|command| command.get_name()).collect();
        let is_one_of = |names: &[&str]| names.contains(&subcommands.join(" ").as_str());
        if is_one_of(self.standalone) {
            return Ok(C::from_arg_matches(&matches)?);
        }
        refuse_or_warn(self.unknown_variables(&command, environment), is_one_of(self.copying))?;
        // Drop `--`, which would turn the flags appended below into positional arguments.
        args.retain(|arg| arg != "--");
        let has_config = command.get_arguments().any(|arg| arg.get_id() == CONFIG);
        let file = self.file(&matches, environment).filter(|_| has_config);
        let settings = file.as_deref().map(file::read).transpose()?.unwrap_or_default();
        if let Some(file) = &file {
            refuse_or_warn(self.unknown_keys(&command, file, &settings), !is_one_of(self.urgent))?;
        }
        let is_unset = |arg: &&Arg| on_command_line(arg, &all_matches).is_none();
        let mut added = Vec::new();
        for arg in commands.iter().flat_map(|command| command.get_arguments()).filter(is_unset) {
            let Some(flag) = flag(arg) else { continue };
            let found = match lookup(arg, |name| self.lookup_variable(arg, name, environment))? {
                None => lookup(arg, |name| from_file(self, arg, name, &settings, file.as_deref()?))?,
                found => found,
            };
            let Some((origin, values)) = found else { continue };
            if self.confirmations.contains(&flag) {
                eprintln!("warning: {origin} is ignored: a confirmation works only on the command line, as --{flag}");
                continue;
            }
            if values.len() > lists::VALUES_MAX {
                let problem = format!("it has {} values, and the limit is {}", values.len(), lists::VALUES_MAX);
                return Err(ConfigError::Value { origin, problem });
            }
            let values: Vec<OsString> =
                values.iter().map(|value| with_value(flag, &lists::normalize_list(arg, value))).collect();
            validate_flag(&command, &args[0], &subcommands, &values, origin)?;
            added.extend(values);
        }
        args.extend(added);
        Ok(C::from_arg_matches(&command.try_get_matches_from(args)?)?)
    }

    /// The environment variable of a flag, which is given without its dashes.
    pub fn variable(&self, flag: &str) -> String {
        format!("{}{}", self.env_prefix, flag.to_ascii_uppercase().replace('-', "_"))
    }

    /// The error for a required flag that no layer has. `what` describes its value.
    pub fn missing(&self, flag: &str, what: &'static str) -> ConfigError {
        ConfigError::Missing { flag: flag.to_owned(), variable: self.variable(flag), what }
    }

    /// Adds the environment variables to a command's help.
    pub fn document(&self, command: Command) -> Command {
        let command = command.mut_args(|arg| {
            let Some(flag) = flag(&arg) else { return arg };
            let variables: Vec<String> = names(&arg).map(|name| self.variable(name)).collect();
            let note = if self.confirmations.contains(&flag) {
                "command line only".to_owned()
            } else {
                format!("env: {}", variables.join(", "))
            };
            let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
            // The summary and the details become one paragraph, which keeps the long help shorter.
            let help = help.replace("\n\n", " ");
            arg.long_help(format!("{}. [{note}]", help.trim_end_matches('.')))
        });
        command.mut_subcommands(|subcommand| self.document(subcommand))
    }

    /// Help text on the precedence of flags, variables and the file. Also lists the command-line-only flags of the
    /// command and its subcommands.
    pub fn explanation(&self, command: &Command) -> String {
        let mut text = format!(
            "Most flags can also be set by an environment variable ({}FLAG_NAME) or by a key in the YAML file of \
             --config (the flag without the leading dashes). The order of precedence is flag, variable, file, default. \
             An empty variable counts as not set. In a variable, a list that cannot be written with commas takes one \
             entry per line.",
            self.env_prefix
        );
        let visible = lists::all_arguments(command).into_iter().filter(|arg| !arg.is_hide_set()).filter_map(flag);
        let confirmations: BTreeSet<&str> = visible.filter(|flag| self.confirmations.contains(flag)).collect();
        if !confirmations.is_empty() {
            let flags = Vec::from_iter(confirmations).join(", --");
            text += &format!(" Flags that confirm a plan work only on the command line: --{flags}.");
        }
        text
    }

    fn unknown_variables(&self, command: &Command, environment: &Environment) -> Vec<ConfigError> {
        let mut flags: BTreeSet<&str> = lists::all_arguments(command).into_iter().flat_map(names).collect();
        flags.extend(self.shared_keys);
        let mut unknown = Vec::new();
        for (variable, _) in environment.iter().filter(|(_, value)| !value.is_empty()) {
            let Some(name) = variable.strip_prefix(self.env_prefix) else { continue };
            let as_flag = name.to_ascii_lowercase().replace('_', "-");
            let is_flag = flags.contains(as_flag.as_str()) && name == name.to_ascii_uppercase();
            // Kubernetes sets these variables for each Service in the pod's namespace.
            let is_service_link = name.ends_with("SERVICE_HOST") || name.split('_').any(|word| word == "PORT");
            if !is_flag && !is_service_link && !self.other_variables.contains(&name) {
                let near = most_similar(&as_flag, &flags).map(|near| self.variable(&near));
                unknown.push(ConfigError::UnknownVariable { variable: variable.clone(), near });
            }
        }
        unknown
    }

    pub(super) fn file(&self, matches: &ArgMatches, environment: &Environment) -> Option<PathBuf> {
        match matches.try_get_one::<PathBuf>(CONFIG).ok()? {
            Some(file) => Some(file.clone()),
            None if self.file_creator.is_some() && matches.subcommand_name() == self.file_creator => None,
            None => environment.get(&self.variable(CONFIG)).filter(|value| !value.is_empty()).map(Into::into),
        }
    }

    /// The keys that belong to no command of this program or of another that shares the file.
    fn unknown_keys(&self, command: &Command, file: &Path, settings: &Settings) -> Vec<ConfigError> {
        let mut keys = file_keys(command);
        keys.extend(self.shared_keys);
        let error = |key: &String| ConfigError::FileUnknownKey {
            file: file.to_owned(),
            key: key.clone(),
            near: most_similar(key, &keys),
        };
        settings.keys().filter(|key| !keys.contains(key.as_str())).map(error).collect()
    }

    /// Returns the name and values of a flag's environment variable, if it is set.
    pub(super) fn lookup_variable(
        &self,
        arg: &Arg,
        flag: &str,
        environment: &Environment,
    ) -> Option<(String, Vec<OsString>)> {
        let variable = self.variable(flag);
        // Charts use an empty variable to mean "not set".
        let value = environment.get(&variable).filter(|value| !value.is_empty())?;
        let values = match value.to_str() {
            Some(text) if is_list(arg) => text.lines().filter(|line| !line.is_empty()).map(OsString::from).collect(),
            _ => vec![value.clone()],
        };
        Some((variable, values))
    }
}

/// The keys that a file may have for a command and its subcommands, without those of hidden flags.
pub fn file_keys(command: &Command) -> BTreeSet<&str> {
    let command_flags =
        command.get_arguments().filter(|arg| !arg.is_hide_set()).flat_map(names).filter(|flag| *flag != CONFIG);
    command_flags.chain(command.get_subcommands().flat_map(file_keys)).collect()
}

/// The program's command and the subcommands on the command line, and the matches of each.
pub(super) fn selected_commands<'a>(
    command: &'a Command,
    matches: &'a ArgMatches,
) -> (Vec<&'a Command>, Vec<&'a ArgMatches>) {
    let mut commands = vec![command];
    let mut all_matches = vec![matches];
    let mut command = command;
    let mut matches = matches;
    while let Some((name, submatches)) = matches.subcommand() {
        let Some(subcommand) = command.find_subcommand(name) else { break };
        command = subcommand;
        matches = submatches;
        commands.push(command);
        all_matches.push(matches);
    }
    (commands, all_matches)
}

/// The values of a flag, if the command line has it.
pub(super) fn on_command_line(arg: &Arg, all_matches: &[&ArgMatches]) -> Option<Vec<OsString>> {
    let id = arg.get_id().as_str();
    let mut known = all_matches.iter().filter(|matches| matches.try_contains_id(id).is_ok());
    let given = known.find(|matches| matches.value_source(id) == Some(ValueSource::CommandLine))?;
    Some(given.get_raw(id).into_iter().flatten().map(OsString::from).collect())
}

pub(super) fn flag(arg: &Arg) -> Option<&str> {
    arg.get_long().filter(|long| !matches!(*long, "help" | "version"))
}

/// The names of a flag that are equally valid in every layer: its own and its visible aliases.
pub(super) fn names(arg: &Arg) -> impl Iterator<Item = &str> {
    flag(arg).into_iter().chain(arg.get_visible_aliases().unwrap_or_default())
}

/// The origin of a setting, for messages, and its values.
type OriginAndValues = (String, Vec<OsString>);

/// Finds a flag in one layer, under any of its names.
fn lookup(arg: &Arg, layer: impl Fn(&str) -> Option<OriginAndValues>) -> Result<Option<OriginAndValues>, ConfigError> {
    let mut all = names(arg).filter_map(layer);
    let Some((one, values)) = all.next() else { return Ok(None) };
    match all.find(|(_, others)| *others != values) {
        Some((other, _)) => Err(ConfigError::Synonyms { one, other }),
        None => Ok(Some((one, values))),
    }
}

/// Fails with the first unknown setting, or else prints a warning for each.
fn refuse_or_warn(unknown: Vec<ConfigError>, must_refuse: bool) -> Result<(), ConfigError> {
    for error in unknown {
        if must_refuse {
            return Err(error);
        }
        eprintln!("warning: {error}");
    }
    Ok(())
}

/// Refuses two names of one flag on the command line. clap's own error would show only one of them.
fn refuse_synonyms(command: &Command, args: &[OsString]) -> Result<(), ConfigError> {
    for arg in lists::all_arguments(command) {
        let mut used = names(arg).filter(|name| lists::has_flag(args, name));
        if let Some((one, other)) = used.next().zip(used.next()) {
            return Err(ConfigError::Synonyms { one: format!("--{one}"), other: format!("--{other}") });
        }
    }
    Ok(())
}

fn is_list(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Append)
}

/// Looks up a flag in the file, and returns its origin and values.
pub(super) fn from_file(
    sources: &Sources,
    arg: &Arg,
    flag: &str,
    settings: &Settings,
    file: &Path,
) -> Option<(String, Vec<OsString>)> {
    let has_none = !arg.get_default_values().is_empty() || sources.empty_lists.contains(&flag);
    let values = match settings.get(flag)?.as_slice() {
        // Treat an empty list as unset, unless that means something else than the value `none`.
        [] if is_list(arg) && !has_none => return None,
        [] if is_list(arg) => vec!["none".into()],
        [] => vec![OsString::new()],
        values => values.iter().map(OsString::from).collect(),
    };
    Some((format!("{}, key '{flag}'", file.display()), values))
}

/// `--flag=value`, the only form in which a value may begin with a dash.
fn with_value(flag: &str, value: &OsString) -> OsString {
    let mut flag_with_value = OsString::from(format!("--{flag}="));
    flag_with_value.push(value);
    flag_with_value
}

/// Parses the values of one flag alone, so that an error can say where they come from.
fn validate_flag(
    command: &Command,
    program: &OsString,
    subcommands: &[&str],
    values: &[OsString],
    origin: String,
) -> Result<(), ConfigError> {
    let names = subcommands.iter().map(OsString::from);
    let line = std::iter::once(program.clone()).chain(names).chain(values.iter().cloned());
    match command.clone().try_get_matches_from(line) {
        Ok(_) => Ok(()),
        // Ignore missing required arguments, because only one flag is parsed here.
        Err(error) if error.kind() == ErrorKind::MissingRequiredArgument => Ok(()),
        Err(error) if error.kind() == ErrorKind::ArgumentConflict => {
            Err(ConfigError::Value { origin, problem: "expected one value, not a list".to_owned() })
        }
        Err(error) => {
            let text = error.render().to_string();
            let text = text.strip_prefix("error: ").unwrap_or(&text);
            let problem = text.split("\n\n").next().unwrap_or(text).to_owned();
            Err(ConfigError::Value { origin, problem })
        }
    }
}

/// The key that the user probably meant. It may be written in camelCase or snake_case, as in Helm values and variables.
fn most_similar(unknown: &str, keys: &BTreeSet<&str>) -> Option<String> {
    let letters = unknown.chars().flat_map(|letter| {
        let dash = (letter.is_ascii_uppercase() || letter == '_').then_some('-');
        dash.into_iter().chain((letter != '_').then_some(letter.to_ascii_lowercase()))
    });
    let dashed = letters.collect::<String>().trim_matches('-').to_owned();
    let scored = keys.iter().map(|key| (strsim::jaro_winkler(&dashed, key), *key));
    scored.max_by(|a, b| a.0.total_cmp(&b.0)).filter(|(score, _)| *score > 0.75).map(|(_, key)| key.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Parser)]
    struct Cli {
        #[arg(long)]
        config: Option<PathBuf>,
        #[arg(long, default_value = "default")]
        name: String,
    }

    const SOURCES: Sources = Sources { shared_keys: &["other-port"], ..Sources::new("APP_") };

    fn name(flags: &[&str], variable: &str, text: &str) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let environment = [("APP_NAME".to_owned(), variable.into()), ("APP_CONFIG".to_owned(), file.path().into())];
        let cli = SOURCES.parse::<Cli>(["app"].iter().chain(flags), &environment.into());
        cli.map(|cli| cli.name).map_err(|error| error.to_string())
    }

    #[test]
    fn precedence_is_flag_variable_file_default() {
        assert_eq!(name(&["--name=flag"], "variable", "name: file").unwrap(), "flag");
        assert_eq!(name(&[], "variable", "name: file").unwrap(), "variable");
        assert_eq!(name(&[], "", "name: file").unwrap(), "file");
        assert_eq!(name(&[], "", "").unwrap(), "default");
    }

    #[test]
    fn keys_of_other_programs_are_ignored_but_suggested_for_typos() {
        assert_eq!(name(&[], "", "other-port: 1").unwrap(), "default");
        let error = name(&[], "", "otherPort: 1").unwrap_err();
        assert!(error.ends_with("unknown key 'otherPort'; did you mean 'other-port'?"), "{error}");
    }

    #[test]
    fn a_program_without_the_config_flag_reads_no_file() {
        #[derive(Debug, Parser)]
        struct Bare {}
        assert!(SOURCES.parse::<Bare>(["app"], &[("APP_CONFIG".to_owned(), "/none".into())].into()).is_ok());
    }
}
