//! The flags of `rejoin`.

use clap::Args;
use common_runtime::config::Environment;
use common_runtime::flags::{Switch, non_empty_text, number};
use etcd_sync_model::journal::Command;

use crate::flags::output::{FileOrStdout, file_or_stdout, limit};
use crate::switch::rejoin::flags::RejoinOptions;

/// `etcd-sync rejoin`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Safety checks")]
pub struct RejoinArgs {
    /// File in which to save the lost values.
    ///
    /// The file must not exist, and is written before anything is changed. It holds everything that the old primary
    /// loses. Writes that the old primary receives during the rejoin go to a second file, whose name ends in .later.
    /// With `-`, the values go to stdout and all other output to stderr, which suits `kubectl exec`. The later writes
    /// then go to the default place, which must be writable.
    /// Default: `etcd-sync-rejoin-<link>-<time>.jsonl` in the current directory. In a
    /// pod, the default is to save the values in etcd (see `restore --saved`), because the pod's files do not last.
    #[arg(long, value_name = "FILE|-", value_parser = file_or_stdout)]
    pub backup: Option<FileOrStdout>,

    /// Accept a rebuilt old primary that has data.
    ///
    /// Use it if the old primary was rebuilt, restored or replaced. Its keys in scope are saved, then deleted or replaced. An
    /// empty cluster needs no flag.
    #[arg(long, switch = false)]
    pub accept_other_cluster: bool,

    /// Confirm that users were switched by hand.
    ///
    /// Use it if the cluster that now serves users still has the standby role. The command promotes it first.
    #[arg(long, switch = false)]
    pub already_switched: bool,

    /// Confirm that users were switched back by hand.
    ///
    /// Use it with --already-switched if users now work on a cluster that had become the standby.
    #[arg(long, switch = false)]
    pub switched_back: bool,

    /// Promote although this many keys are missed.
    ///
    /// It applies after a switch by hand. The number is that of the last check.
    #[arg(long, value_name = "KEYS", value_parser = number(1, u64::MAX))]
    pub accept_missing: Option<u64>,

    /// Promote although a resync was in progress.
    ///
    /// It applies after a switch by hand.
    #[arg(long, switch = false)]
    pub accept_unchecked: bool,

    /// The cluster that loses its writes.
    ///
    /// One of its endpoints as configured, or its cluster ID. It is required if the promoted cluster has returned after
    /// `undo --reclaim`. Without it, the command lists the writes of both clusters.
    #[arg(long, value_name = "ENDPOINT", value_parser = non_empty_text)]
    pub loser: Option<String>,

    #[command(flatten)]
    pub shared: RejoinOptions,

    /// Number of keys to show per list (0: all).
    ///
    /// Default: as many as fit one screen.
    #[arg(long, value_name = "KEYS", value_parser = limit, help_heading = "Output")]
    pub limit: Option<usize>,
}

impl RejoinArgs {
    pub fn with_environment(self, environment: &Environment) -> Self {
        RejoinArgs { shared: self.shared.complete(Command::Rejoin, self.backup.clone(), environment), ..self }
    }
}
