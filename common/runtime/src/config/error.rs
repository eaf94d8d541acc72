//! Errors in flags, variables and the configuration file.

use std::fmt;
use std::path::PathBuf;
use std::process::ExitCode;

use crate::stdout;

/// Invalid configuration, or a request for help or the version.
#[derive(Debug)]
pub enum ConfigError {
    /// clap's error, help or version text.
    CommandLine(clap::Error),
    /// A value that its flag does not accept.
    Value {
        /// The flag, the variable, or the file and its key.
        origin: String,
        /// Describes the invalid value and the expected form.
        problem: String,
    },
    FileUnreadable {
        file: PathBuf,
        source: std::io::Error,
    },
    /// The file is not a mapping of flags.
    FileMalformed {
        file: PathBuf,
        problem: String,
    },
    /// The file has a key that matches no flag of any command.
    FileUnknownKey {
        file: PathBuf,
        key: String,
        /// The most similar flag.
        near: Option<String>,
    },
    /// A variable has the program's prefix, but matches no flag of any command.
    UnknownVariable {
        variable: String,
        /// The most similar variable.
        near: Option<String>,
    },
    /// A flag that has to be given, with its environment variable and file key.
    Missing {
        /// The flag without its dashes.
        flag: String,
        variable: String,
        /// Describes the flag's value.
        what: &'static str,
    },
    /// A flag was given without its required counterpart.
    Unpaired {
        /// The flag that is given, without its dashes.
        given: String,
        missing: String,
    },
    /// A flag that does nothing without another one.
    Requires {
        /// The flag that is given, without its dashes.
        given: String,
        missing: String,
    },
    /// Two flags of which only one is allowed.
    Conflict {
        /// One flag, without its dashes.
        one: &'static str,
        other: &'static str,
    },
    /// Two names of one setting are used in the same layer, and contradict each other.
    Synonyms {
        /// One flag, variable or key.
        one: String,
        other: String,
    },
}

impl ConfigError {
    /// Prints the error to stderr (help and version to stdout) and gives the exit code of the program.
    pub fn report(&self) -> ExitCode {
        let ConfigError::CommandLine(error) = self else {
            crate::journald::print_error(&format!("error: {self}\n\nFor more information, try '--help'."));
            return ExitCode::from(2);
        };
        if error.use_stderr() {
            // The exit code already reports a failure.
            let _ = error.print();
        } else if crate::color::is_enabled(&std::io::stdout()) {
            error.print().unwrap_or_else(|failure| stdout::record_failure(&failure));
        } else {
            stdout::print(&error.render().to_string());
        }
        stdout::exit_code("error", ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2)))
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigError::CommandLine(error) => error.fmt(f),
            ConfigError::Value { origin, problem } => write!(f, "{origin}: {problem}"),
            ConfigError::FileUnreadable { file, source } => {
                write!(f, "cannot read {} (--config): {source}", file.display())
            }
            ConfigError::FileMalformed { file, problem } => write!(f, "{} (--config): {problem}", file.display()),
            ConfigError::FileUnknownKey { file, key, near } => {
                write!(f, "{} (--config): unknown key '{key}'", file.display())?;
                match near {
                    Some(near) => write!(f, "; did you mean '{near}'?"),
                    None => write!(f, "; a key is the name of a flag without the leading dashes (see --help)"),
                }
            }
            ConfigError::UnknownVariable { variable, near } => {
                write!(f, "{variable} is not a known setting and has no effect. Correct or unset it")?;
                near.iter().try_for_each(|near| write!(f, "; did you mean {near}?"))
            }
            ConfigError::Missing { flag, variable, what } => {
                write!(f, "--{flag} is missing ({variable}, or the key '{flag}' of --config): {what}")
            }
            ConfigError::Unpaired { given, missing } => {
                write!(f, "--{given} is set without --{missing}: set both or neither")
            }
            ConfigError::Requires { given, missing } => {
                write!(f, "--{given} does nothing without --{missing}: set both or neither")
            }
            ConfigError::Conflict { one, other } => write!(f, "--{one} and --{other} are both set: omit one of them"),
            ConfigError::Synonyms { one, other } => {
                write!(f, "{one} and {other} are two names for the same setting: omit one of them")
            }
        }
    }
}

impl std::error::Error for ConfigError {}

impl From<clap::Error> for ConfigError {
    fn from(error: clap::Error) -> Self {
        ConfigError::CommandLine(error)
    }
}
