//! Errors in flags, variables and the configuration file.

use std::path::PathBuf;
use std::process::ExitCode;

use crate::stdout;

/// Invalid configuration, or a request for help or the version. Fields name flags without their dashes.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// clap's error, help or version text.
    #[error(transparent)]
    CommandLine(#[from] clap::Error),
    /// A value that its flag does not accept. `origin` is the flag, the variable, or the file and its key.
    #[error("{origin}: {problem}")]
    Value { origin: String, problem: String },
    #[error("cannot read {} (--config): {source}", file.display())]
    FileUnreadable { file: PathBuf, source: std::io::Error },
    /// The file is not a mapping of flags.
    #[error("{} (--config): {problem}", file.display())]
    FileMalformed { file: PathBuf, problem: String },
    /// The file has a key that matches no flag of any command. `near` is the most similar flag.
    #[error("{} (--config): unknown key '{key}'; {}", file.display(), key_hint(near.as_deref()))]
    FileUnknownKey { file: PathBuf, key: String, near: Option<String> },
    /// A variable has the program's prefix, but matches no flag of any command. `near` is the most similar one.
    #[error(
        "{variable} is not a known setting and has no effect. Correct or unset it{}",
        near.as_ref().map(|near| format!("; did you mean {near}?")).unwrap_or_default()
    )]
    UnknownVariable { variable: String, near: Option<String> },
    /// A flag that has to be given. `what` describes its value.
    #[error("--{flag} is missing ({variable}, or the key '{flag}' of --config): {what}")]
    Missing { flag: String, variable: String, what: &'static str },
    #[error("--{given} is set without --{missing}: set both or neither")]
    Unpaired { given: String, missing: String },
    #[error("--{given} does nothing without --{missing}: set both or neither")]
    Requires { given: String, missing: String },
    #[error("--{one} and --{other} are both set: omit one of them")]
    Conflict { one: &'static str, other: &'static str },
    /// Two flags, variables or keys of the same layer contradict each other.
    #[error("{one} and {other} are two names for the same setting: omit one of them")]
    Synonyms { one: String, other: String },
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

fn key_hint(near: Option<&str>) -> String {
    match near {
        Some(near) => format!("did you mean '{near}'?"),
        None => "a key is the name of a flag without the leading dashes (see --help)".to_owned(),
    }
}
