//! The flags of `undo`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use common_runtime::config::{ConfigError, Environment};
use common_runtime::flags::{Switch, duration, non_empty_text};
use etcd_sync_config::environment::operator_name;
use etcd_sync_dns::flags::{DnsArgs, DnsConfig};

use crate::flags::confirm::ConfirmArgs;

/// `etcd-sync undo`.
#[derive(Clone, Debug, Args)]
pub struct UndoArgs {
    #[command(flatten)]
    pub reclaim: ReclaimArgs,

    #[command(flatten)]
    pub confirm: ConfirmArgs,

    #[command(flatten)]
    pub dns: DnsArgs,
}

/// The flags of `undo --reclaim`.
#[derive(Clone, Debug, Args)]
pub struct ReclaimArgs {
    /// Make the demoted cluster the primary again.
    ///
    /// Use it if the new primary is lost for good after a switchover. Everything that was written to it is lost.
    #[arg(long, switch = false, help_heading = "Reclaim")]
    pub reclaim: bool,

    /// Continue although the new primary responds.
    ///
    /// WORDS is "it serves nothing" if it serves no users, or "lose its writes" if it still accepts writes.
    #[arg(long, value_name = "WORDS", value_parser = non_empty_text, help_heading = "Reclaim")]
    pub despite_live_primary: Option<String>,

    /// How long the new primary must be down.
    ///
    /// Set it longer than a leader election. From 1s to 10m.
    #[arg(
        long, value_name = "DURATION", default_value = "30s", value_parser = duration("1s", "10m"),
        help_heading = "Reclaim"
    )]
    pub silent_for: Duration,

    /// Kubeconfigs of the workload clusters.
    ///
    /// If none of them is reachable, this site may be the one that is cut off. Comma-separated or repeated.
    #[arg(long, value_name = "FILE,...", value_delimiter = ',', help_heading = "Reclaim")]
    pub workload_kubeconfig: Vec<PathBuf>,
}

#[derive(Clone, Debug)]
pub struct UndoConfig {
    pub confirm: ConfirmArgs,
    /// The domain, with the addresses of the promoted cluster.
    pub dns: DnsConfig,
    /// The user and host that run the command.
    pub by: String,
    /// Set with `--reclaim`.
    pub reclaim: Option<ReclaimArgs>,
}

impl UndoConfig {
    pub fn new(args: UndoArgs, environment: &Environment) -> Result<UndoConfig, ConfigError> {
        let reclaim = args.reclaim.reclaim.then_some(args.reclaim);
        Ok(UndoConfig {
            confirm: args.confirm,
            dns: DnsConfig::new(args.dns)?,
            by: operator_name(environment),
            reclaim,
        })
    }
}
