//! The flags of `rejoin`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, FromArgMatches};
use common_runtime::config::Environment;
use common_runtime::flags::{Switch, duration, non_empty_text};
use etcd_sync_config::environment::{operator_name, service_host, state_folder};
use etcd_sync_daemon::flags::holder;
use etcd_sync_daemon::settings::SynchronizerArgs;

use crate::flags::confirm::ConfirmArgs;
use crate::flags::other_scope::OtherScopeArgs;
use crate::flags::output::{FileOrStdout, file_or_stdout, limit};

/// The number of keys per list without `--limit`, if the operator must choose between the writes of two clusters.
pub const KEYS_SHOWN: usize = 100;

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

    /// Continue although the history differs.
    ///
    /// Use it if the old primary's history is not the one that was synchronized, as after a restore from a backup.
    /// Every difference then counts as never copied.
    #[arg(long, switch = false)]
    pub accept_other_history: bool,

    #[command(flatten)]
    pub other_scope: OtherScopeArgs,

    /// Accept a rebuilt old primary that has data.
    ///
    /// Use it if the old primary was rebuilt, restored or replaced. Its keys in scope are saved, then deleted or replaced. An
    /// empty cluster needs no flag.
    #[arg(long, switch = false)]
    pub accept_other_cluster: bool,

    /// Continue without proof of decryption.
    ///
    /// Use it when it cannot be proved that the old primary's API server can decrypt the new primary's encrypted
    /// values.
    #[arg(long, switch = false)]
    pub allow_unproved_encryption: bool,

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

    /// The cluster that loses its writes.
    ///
    /// One of its endpoints as configured, or its cluster ID. It is required if the promoted cluster has returned after
    /// `undo --reclaim`. Without it, the command lists the writes of both clusters.
    #[arg(long, value_name = "ENDPOINT", value_parser = non_empty_text)]
    pub loser: Option<String>,

    /// Time limit of the copy and of the comparison.
    ///
    /// It applies to each. When it is reached, the exit code is 2; run the command again to continue. From 1s to 7d.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration("1s", "7d"))]
    pub timeout: Duration,

    /// Directory for a copy of the journal.
    ///
    /// Default: etcd-sync in the state directory of the user (`$XDG_STATE_HOME` or ~/.local/state).
    #[arg(long, value_name = "FOLDER", help_heading = "Journal")]
    pub journal_folder: Option<PathBuf>,

    /// The plan and the confirmation.
    #[command(flatten)]
    pub confirm: ConfirmArgs,

    /// Number of keys to show per list (0: all).
    ///
    /// Default: as many as fit one screen.
    #[arg(long, value_name = "KEYS", value_parser = limit, help_heading = "Output")]
    pub limit: Option<usize>,

    #[command(flatten)]
    pub settings: SynchronizerArgs,

    /// The command runs in a pod, where files outside volumes are lost.
    #[arg(skip)]
    pub in_pod: bool,
    /// The identity in the leader election.
    #[arg(skip)]
    pub holder: String,
    /// The user and host that run the command.
    #[arg(skip)]
    pub by: String,
}

impl Default for RejoinArgs {
    fn default() -> Self {
        let matches = RejoinArgs::augment_args(clap::Command::default()).get_matches_from(["rejoin"]);
        RejoinArgs::from_arg_matches(&matches).expect("no flag is required")
    }
}

impl RejoinArgs {
    pub fn with_environment(mut self, environment: &Environment) -> Self {
        self.journal_folder = self.journal_folder.or_else(|| state_folder(environment));
        self.in_pod = service_host(environment).is_some();
        self.holder = format!("rejoin-{}", holder(environment));
        self.by = operator_name(environment);
        self
    }
}
