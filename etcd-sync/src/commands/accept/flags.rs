//! The flags of `accept`.

use clap::Args;

use crate::flags::confirm::ConfirmArgs;
use crate::flags::output::{FileOrStdout, file_or_stdout, limit};

/// `etcd-sync accept`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Safety checks")]
pub struct AcceptArgs {
    /// File in which to save the lost values.
    ///
    /// The file must not exist, and is written before anything is changed. With `-`, the values go to stdout and all
    /// other output to stderr, which suits `kubectl exec`. Default: `etcd-sync-accept-<link>-<time>.jsonl` in the
    /// current directory. In a pod, the default is to save the values in etcd (see `restore --saved`), because the
    /// pod's files do not last.
    #[arg(long, value_name = "FILE|-", value_parser = file_or_stdout)]
    pub backup: Option<FileOrStdout>,

    /// The plan and the confirmation.
    #[command(flatten)]
    pub confirm: ConfirmArgs,

    /// Number of keys and groups to show (0: all)
    #[arg(long, value_name = "KEYS", default_value = "20", value_parser = limit, help_heading = "Output")]
    pub limit: usize,

    /// The command runs in a pod, where files outside volumes are lost.
    #[arg(skip)]
    pub in_pod: bool,
    /// The user and host that run the command.
    #[arg(skip)]
    pub by: String,
}
