//! The flags of `discard`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use common_runtime::config::Environment;
use common_runtime::flags::{Switch, duration, non_empty_text};
use etcd_sync_config::environment::{operator_name, service_host, state_folder};
use etcd_sync_daemon::flags::holder;
use etcd_sync_daemon::settings::SynchronizerArgs;

use crate::commands::rejoin::flags::RejoinArgs;
use crate::flags::confirm::ConfirmArgs;
use crate::flags::other_scope::OtherScopeArgs;
use crate::flags::output::{FileOrStdout, file_or_stdout, limit};

/// `etcd-sync discard`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Safety checks")]
pub struct DiscardArgs {
    /// The cluster to discard (required).
    ///
    /// One of the promoted cluster's endpoints as configured, or its cluster ID. You must name it, because after a real
    /// failover this command would drop the production data.
    #[arg(long, value_name = "ENDPOINT", value_parser = non_empty_text)]
    pub cluster: Option<String>,

    /// File in which to save the dropped values.
    ///
    /// The file must not exist, and is written before anything is changed. Later writes go to a second file, whose name
    /// ends in .later. With `-`, the values go to stdout and all other output to stderr, which suits `kubectl exec`.
    /// The later writes then go to the default place, which must be writable.
    /// Default: `etcd-sync-discard-<link>-<time>.jsonl` in the current
    /// directory. In a pod, the default is to save the values in etcd (see `restore --saved`), because the pod's files
    /// do not last.
    #[arg(long, value_name = "FILE|-", value_parser = file_or_stdout)]
    pub save_to: Option<FileOrStdout>,

    /// Continue although the history differs.
    ///
    /// Use it if the kept cluster's history is not the one that was synchronized, as after a restore from a backup.
    #[arg(long, switch = false)]
    pub accept_other_history: bool,

    #[command(flatten)]
    pub other_scope: OtherScopeArgs,

    /// Continue without proof of decryption.
    ///
    /// Use it when it cannot be proved that the discarded cluster's API server can decrypt the kept cluster's encrypted
    /// values.
    #[arg(long, switch = false)]
    pub allow_unproved_encryption: bool,

    /// Command that stops that cluster's writers.
    ///
    /// The command runs in a shell. Without one, etcd-sync shows what to do and waits. It is not --stop-writers-command, which
    /// stops the writers of the primary.
    #[arg(long, value_name = "COMMAND", value_parser = non_empty_text, help_heading = "Writers")]
    pub stop_discarded_command: Option<String>,

    /// How long to wait for writes to stop.
    ///
    /// The command continues when the discarded cluster receives no more writes. From 1s to 1d.
    #[arg(
        long, value_name = "DURATION", default_value = "15m", value_parser = duration("1s", "1d"),
        help_heading = "Writers"
    )]
    pub writers_timeout: Duration,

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

    /// Number of keys to show per list (0: all)
    #[arg(long, value_name = "KEYS", default_value = "100", value_parser = limit, help_heading = "Output")]
    pub limit: usize,

    #[command(flatten)]
    pub settings: SynchronizerArgs,
}

#[derive(Clone, Debug)]
pub struct DiscardConfig {
    /// The endpoint or ID of the cluster to discard, from `--cluster`.
    pub cluster: Option<String>,
    /// The command that stops that cluster's writers.
    pub stop_command: Option<String>,
    /// The time limit for the writers to stop.
    pub writers_timeout: Duration,
    /// The settings of the steps that are shared with `rejoin`.
    pub shared: RejoinArgs,
}

impl DiscardConfig {
    pub fn new(args: DiscardArgs, environment: &Environment) -> DiscardConfig {
        let shared = RejoinArgs {
            backup: args.save_to,
            accept_other_history: args.accept_other_history,
            other_scope: args.other_scope,
            allow_unproved_encryption: args.allow_unproved_encryption,
            settings: args.settings,
            timeout: args.timeout,
            journal_folder: args.journal_folder.or_else(|| state_folder(environment)),
            confirm: args.confirm,
            limit: Some(args.limit),
            in_pod: service_host(environment).is_some(),
            holder: format!("discard-{}", holder(environment)),
            by: operator_name(environment),
            ..RejoinArgs::default()
        };
        DiscardConfig {
            cluster: args.cluster,
            stop_command: args.stop_discarded_command,
            writers_timeout: args.writers_timeout,
            shared,
        }
    }
}
