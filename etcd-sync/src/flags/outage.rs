//! The waiting time of the commands that promote a standby whose primary is down.

use std::time::Duration;

use clap::Args;
use common_runtime::flags::duration;

#[derive(Clone, Copy, Debug, Args)]
pub struct OutageArgs {
    /// How long the primary must be down.
    ///
    /// Set it longer than a leader election. From 1s to 10m.
    #[arg(
        long, value_name = "DURATION", default_value = "30s", value_parser = duration("1s", "10m"),
        help_heading = "Limits"
    )]
    pub silent_for: Duration,
}
