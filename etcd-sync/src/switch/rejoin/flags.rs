//! The flags that `rejoin` and `discard` share.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, FromArgMatches};
use common_runtime::config::Environment;
use common_runtime::flags::{Switch, duration};
use etcd_sync_config::environment::{operator_name, service_host, state_folder};
use etcd_sync_daemon::flags::holder;
use etcd_sync_daemon::settings::SynchronizerArgs;
use etcd_sync_model::journal::Command;

use crate::flags::confirm::ConfirmArgs;
use crate::flags::other_scope::OtherScopeArgs;
use crate::flags::output::FileOrStdout;

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Safety checks")]
pub struct RejoinOptions {
    /// Continue although the history differs.
    ///
    /// Use it if the original primary's history is not the one that was synchronized, as after a restore from a backup.
    /// A rejoin then counts every difference as never copied.
    #[arg(long, switch = false)]
    pub accept_other_history: bool,

    #[command(flatten)]
    pub other_scope: OtherScopeArgs,

    /// Continue without proof of decryption.
    ///
    /// Use it when it cannot be proved that the new standby's API server can decrypt the primary's encrypted values.
    #[arg(long, switch = false)]
    pub allow_unproved_encryption: bool,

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

    #[command(flatten)]
    pub settings: SynchronizerArgs,

    /// The chosen place of the saved values. Each command has its own flag for it.
    #[arg(skip)]
    pub destination: Option<FileOrStdout>,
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

impl Default for RejoinOptions {
    fn default() -> Self {
        let matches = RejoinOptions::augment_args(clap::Command::default()).get_matches_from(["rejoin"]);
        RejoinOptions::from_arg_matches(&matches).expect("no flag is required")
    }
}

impl RejoinOptions {
    /// Sets the fields that are no flags.
    pub fn complete(self, command: Command, destination: Option<FileOrStdout>, environment: &Environment) -> Self {
        RejoinOptions {
            destination,
            journal_folder: self.journal_folder.or_else(|| state_folder(environment)),
            in_pod: service_host(environment).is_some(),
            holder: format!("{}-{}", command.name(), holder(environment)),
            by: operator_name(environment),
            ..self
        }
    }
}
