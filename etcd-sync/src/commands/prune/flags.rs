//! The flags of `prune`.

use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use common_runtime::flags::{duration, non_empty_text, number};

use crate::flags::confirm::ConfirmArgs;
use crate::flags::key::key;
use crate::flags::output::{FileOrStdout, file_or_stdout, limit};

/// `etcd-sync prune`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Selection (a key must match every flag, and one entry of each list)")]
pub struct PruneArgs {
    #[command(flatten)]
    pub selection: Selection,

    /// The plan and the confirmation.
    #[command(flatten)]
    pub confirm: ConfirmArgs,

    /// Number of keys to show (0: all).
    ///
    /// It does not limit how many keys are deleted.
    #[arg(long, value_name = "KEYS", default_value = "100", value_parser = limit, help_heading = "Output")]
    pub limit: usize,

    /// Refuse to delete more keys than this.
    ///
    /// Use --accept-deletions to delete more.
    #[arg(
        long, value_name = "KEYS", default_value = "100", value_parser = number(0, u64::MAX), help_heading = "Safety checks"
    )]
    pub deletion_limit: u64,

    /// Allow up to this many deletions.
    ///
    /// It overrides --deletion-limit for this run.
    #[arg(long, value_name = "KEYS", value_parser = number(1, u64::MAX), help_heading = "Safety checks")]
    pub accept_deletions: Option<u64>,

    /// File in which to save the deleted keys.
    ///
    /// The file must not exist, and is written before anything is changed. With `-`, the values go to stdout and all
    /// other output to stderr, which suits `kubectl exec`. Default: `etcd-sync-prune-<link>-<time>.jsonl` in the
    /// current directory. In a pod, the default is to save the values in etcd (see `restore --saved`), because the
    /// pod's files do not last.
    #[arg(long, value_name = "FILE|-", value_parser = file_or_stdout, help_heading = "Safety checks")]
    pub backup: Option<FileOrStdout>,

    /// Time limit of the comparison.
    ///
    /// When it is reached, the exit code is 2. From 1s to 1d.
    #[arg(
        long, value_name = "DURATION", default_value = "60s", value_parser = duration("1s", "1d"),
        help_heading = "Safety checks"
    )]
    pub timeout: Duration,

    /// The command runs in a pod, where files outside volumes are lost.
    #[arg(skip)]
    pub in_pod: bool,
}

/// The operator's filters. A key must match one entry of every non-empty list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct Selection {
    /// Only keys with this prefix.
    ///
    /// May be repeated.
    #[arg(long, value_name = "PREFIX", value_parser = key)]
    pub below: Vec<Bytes>,

    /// Only keys in these namespaces.
    ///
    /// This includes the Namespace objects themselves. Comma-separated or repeated.
    #[arg(long, value_name = "NAMESPACE,...", value_delimiter = ',', value_parser = non_empty_text)]
    pub namespace: Vec<String>,

    /// Only this key, written as `check` shows it.
    ///
    /// May be repeated.
    #[arg(long, value_name = "KEY", value_parser = key)]
    pub key: Vec<Bytes>,

    /// Only objects that are at least this old.
    ///
    /// Keys of unknown age are not selected. From 1s to 3650d.
    #[arg(long, value_name = "DURATION", value_parser = duration("1s", "3650d"))]
    pub older_than: Option<Duration>,

    /// Only keys of this origin: local or leftover
    #[arg(long, value_name = "ORIGIN", default_value = "all")]
    pub origin: Origin,
}

/// Where a surplus key comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Origin {
    /// Any origin.
    #[default]
    All,
    /// Created on the standby.
    Local,
    /// Synchronized earlier and since deleted on the primary, or of unknown origin.
    Leftover,
}
