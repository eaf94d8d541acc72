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
#[command(next_help_heading = "Guards")]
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

#[derive(Clone, Debug)]
pub struct RestoreConfig {
    pub source: RestoreSource,
    pub confirm: ConfirmArgs,
    pub accept_other_cluster: bool,
    pub without_primary: bool,
    pub allow_unproved_encryption: bool,
    /// The number of keys to show per outcome.
    pub limit: Option<usize>,
}

impl RestoreConfig {
    pub fn new(args: RestoreArgs) -> Result<RestoreConfig, ConfigError> {
        let RestoreArgs {
            file,
            saved,
            discard,
            confirm,
            accept_other_cluster,
            without_primary,
            allow_unproved_encryption,
            limit,
        } = args;
        let unusable = |kind, problem: &str| clap::Error::raw(kind, format!("{problem}\n")).into();
        let source = match (file, saved) {
            (_, false) if discard => {
                return Err(ConfigError::Requires { given: "discard".into(), missing: "saved".into() });
            }
            (Some(file), false) => RestoreSource::File(file),
            (None, true) => RestoreSource::Saved { discard },
            (None, false) => return Err(unusable(ErrorKind::MissingRequiredArgument, "<FILE> or --saved is missing")),
            (Some(_), true) => {
                return Err(unusable(ErrorKind::ArgumentConflict, "<FILE> and --saved are both set: omit one of them"));
            }
        };
        Ok(RestoreConfig { source, confirm, accept_other_cluster, without_primary, allow_unproved_encryption, limit })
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
