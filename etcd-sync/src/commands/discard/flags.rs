//! The flags of `discard`.

use std::time::Duration;

use clap::Args;
use common_runtime::config::Environment;
use common_runtime::flags::{duration, non_empty_text};
use etcd_sync_model::journal::Command;

use crate::flags::output::{FileOrStdout, file_or_stdout, limit};
use crate::switch::rejoin::flags::RejoinOptions;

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

    #[command(flatten)]
    pub shared: RejoinOptions,

    /// Number of keys to show per list (0: all)
    #[arg(long, value_name = "KEYS", default_value = "100", value_parser = limit, help_heading = "Output")]
    pub limit: usize,
}

impl DiscardArgs {
    pub fn with_environment(self, environment: &Environment) -> Self {
        DiscardArgs { shared: self.shared.complete(Command::Discard, self.save_to.clone(), environment), ..self }
    }

    /// The discard of the cluster that `rejoin --loser` names. The other flags have their defaults.
    pub fn of_loser(cluster: String, shared: RejoinOptions, limit: Option<usize>) -> Self {
        DiscardArgs {
            cluster: Some(cluster),
            save_to: shared.destination.clone(),
            stop_discarded_command: None,
            writers_timeout: Duration::from_mins(15),
            limit: limit.unwrap_or(100),
            shared,
        }
    }
}
