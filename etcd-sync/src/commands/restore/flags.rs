//! The flags of `restore`.

use std::path::PathBuf;

use clap::Args;
use clap::error::ErrorKind;
use common_runtime::config::ConfigError;
use common_runtime::flags::Switch;

use crate::flags::confirm::ConfirmArgs;
use crate::flags::output::limit;

/// `etcd-sync restore`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Safety checks")]
pub struct RestoreArgs {
    /// File written by `prune` or `accept`
    #[arg(value_name = "FILE", help_heading = "Arguments")]
    pub file: Option<PathBuf>,

    /// Restore the values saved in etcd, not a file.
    ///
    /// The synchronizer, and commands that run in a pod, save values on the standby before they remove them. A restored
    /// value is no longer kept as a saved value.
    #[arg(long, switch = false)]
    pub saved: bool,

    /// With --saved: delete all saved values.
    ///
    /// Nothing is restored.
    #[arg(long, switch = false)]
    pub discard: bool,

    /// Allow keys that were saved from another cluster
    #[arg(long, switch = false)]
    pub accept_other_cluster: bool,

    /// Continue although the primary is down.
    ///
    /// Keys that exist on the primary are then restored too.
    #[arg(long, switch = false)]
    pub without_primary: bool,

    /// On a primary: allow an encryption key that is not in use
    #[arg(long, switch = false)]
    pub allow_unproved_encryption: bool,

    /// The plan and the confirmation.
    #[command(flatten)]
    pub confirm: ConfirmArgs,

    /// Number of keys to show per outcome (0: all).
    ///
    /// Default: a large plan counts its keys by kind.
    #[arg(long, value_name = "KEYS", value_parser = limit, help_heading = "Output")]
    pub limit: Option<usize>,
}

impl RestoreArgs {
    /// Checks that the flags name exactly one source.
    pub fn validated(self) -> Result<RestoreArgs, ConfigError> {
        let unusable = |kind, problem: &str| Err(clap::Error::raw(kind, format!("{problem}\n")).into());
        match (&self.file, self.saved) {
            (_, false) if self.discard => {
                Err(ConfigError::Requires { given: "discard".into(), missing: "saved".into() })
            }
            (None, false) => unusable(ErrorKind::MissingRequiredArgument, "<FILE> or --saved is missing"),
            (Some(_), true) => {
                unusable(ErrorKind::ArgumentConflict, "<FILE> and --saved are both set: omit one of them")
            }
            (Some(_), false) | (None, true) => Ok(self),
        }
    }

    pub fn source(&self) -> RestoreSource {
        self.file.clone().map_or(RestoreSource::Saved { discard: self.discard }, RestoreSource::File)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreSource {
    File(PathBuf),
    /// The values that a command or the synchronizer saved in etcd.
    Saved {
        /// Delete the values instead of restoring them.
        discard: bool,
    },
}
