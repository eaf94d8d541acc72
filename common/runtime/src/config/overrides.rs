//! Finds the settings that a later command would lose if it had only the file.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Arg, Command};

use super::sources::{Sources, flag, from_file, names, on_command_line, selected_commands};
use super::{ConfigError, Environment, file, lists};

/// The flags and variables of one command line whose values are not in the configuration file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    /// `None` if no file is used.
    pub file: Option<PathBuf>,
    pub settings: Vec<Override>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Override {
    /// The flag without its dashes.
    pub flag: String,
    /// The variable that sets it. `None` if it is on the command line.
    pub variable: Option<String>,
}

impl Sources {
    /// Compares the flags and variables of a command line with the file.
    ///
    /// # Errors
    /// The input is invalid, as in [`Sources::parse`].
    pub fn overrides(
        &self,
        command: Command,
        args: impl IntoIterator<Item = impl Into<OsString>>,
        environment: &Environment,
    ) -> Result<Overrides, ConfigError> {
        let mut args: Vec<OsString> = args.into_iter().map(Into::into).collect();
        let command = self.document(command);
        lists::normalize_list_arguments(&command, &mut args);
        let matches = command.clone().try_get_matches_from(&args)?;
        let file = self.file(&matches, environment);
        let stored = file.as_deref().map(file::read).transpose()?.unwrap_or_default();
        let (commands, all_matches) = selected_commands(&command, &matches);
        let mut settings = Vec::new();
        for arg in commands.iter().flat_map(|command| command.get_arguments()) {
            let Some(flag) = flag(arg) else { continue };
            let in_variable = names(arg).find_map(|name| self.lookup_variable(arg, name, environment));
            let (variable, values) = match (on_command_line(arg, &all_matches), in_variable) {
                (Some(values), _) => (None, values),
                (None, Some((variable, values))) => (Some(variable), values),
                (None, None) => continue,
            };
            let in_file = names(arg).find_map(|name| from_file(self, arg, name, &stored, file.as_deref()?));
            if in_file.is_none_or(|(_, stored)| entries(arg, &stored) != entries(arg, &values)) {
                settings.push(Override { flag: flag.to_owned(), variable });
            }
        }
        Ok(Overrides { file, settings })
    }
}

/// The values in one form, whether a list was written with commas or not.
fn entries(arg: &Arg, values: &[OsString]) -> Vec<String> {
    let texts = values.iter().map(|value| lists::normalize_list(arg, value).to_string_lossy().into_owned());
    match arg.get_value_delimiter() {
        Some(delimiter) => texts.flat_map(|text| Vec::from_iter(text.split(delimiter).map(str::to_owned))).collect(),
        None => texts.collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overrides(flags: &[&str], variable: &str, text: &str) -> Vec<Option<String>> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        let command = Command::new("app")
            .arg(Arg::new("config").long("config").value_parser(clap::value_parser!(PathBuf)))
            .arg(Arg::new("hosts").long("hosts").visible_alias("servers").value_delimiter(',').default_value("none"));
        let environment = [("APP_HOSTS".to_owned(), variable.into()), ("APP_CONFIG".to_owned(), file.path().into())];
        let found = Sources::new("APP_").overrides(command, ["app"].iter().chain(flags), &environment.into()).unwrap();
        found.settings.into_iter().filter(|one| one.flag == "hosts").map(|one| one.variable).collect()
    }

    #[test]
    fn only_values_that_the_file_lacks_are_overrides() {
        assert_eq!(overrides(&[], "", ""), []);
        assert_eq!(overrides(&["--hosts=a, b"], "", "servers: [a, b]"), []);
        assert_eq!(overrides(&[], "a,b", "hosts: [a, b]"), []);
        assert_eq!(overrides(&["--hosts=a"], "b", "hosts: b"), [None]);
        assert_eq!(overrides(&[], "a", ""), [Some("APP_HOSTS".to_owned())]);
    }
}
