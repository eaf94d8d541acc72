//! The flags of the commands that start the workloads.

use std::time::Duration;

use clap::Args;
use common_runtime::flags::{Switch, duration};

#[derive(Clone, Copy, Debug, Args)]
pub struct StartArgs {
    /// How long to wait for the workloads.
    ///
    /// The limit includes the wait for the backends of admission webhooks. From 1s to 1d.
    #[arg(
        long, value_name = "DURATION", default_value = "10m", value_parser = duration("1s", "1d"),
        help_heading = "Limits"
    )]
    pub start_timeout: Duration,

    /// Start pods although webhooks are down.
    ///
    /// Admission webhooks without a ready backend then neither change nor check the new pods, so those may lack their
    /// sidecars. Once the backends run, `etcd-sync activate` restarts such pods.
    #[arg(long, switch = false, help_heading = "Safety checks")]
    pub start_without_webhooks: bool,
}

impl StartArgs {
    /// The choices of a command that lacks these flags. The limit fits into that of the chart's uninstall hook.
    pub const BRIEF: StartArgs = StartArgs { start_timeout: Duration::from_secs(150), start_without_webhooks: false };
}
