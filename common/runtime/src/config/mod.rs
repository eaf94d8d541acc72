//! Configuration in layers. A flag is also an environment variable and a key in the YAML file of `--config`, unless it
//! is one of [`Sources::confirmations`]. The order of precedence is flag, variable, file, default.

mod error;
mod file;
mod lists;
mod overrides;
mod sources;

use std::collections::BTreeMap;
use std::ffi::OsString;

pub use error::ConfigError;
pub use file::parse_settings;
pub use overrides::{Override, Overrides};
pub use sources::{Sources, file_keys};

/// Environment variables by name.
pub type Environment = BTreeMap<String, OsString>;

/// The content of a configuration file: the values of each flag.
pub type Settings = BTreeMap<String, Vec<String>>;
