//! The flags of `check`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use common_runtime::flags::{Switch, duration};

use crate::flags::output::limit;

/// `etcd-sync check`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Output")]
pub struct CheckArgs {
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    pub output: CheckOutput,

    /// Number of keys to show per list (0: all)
    #[arg(long, value_name = "KEYS", default_value = "100", value_parser = limit)]
    pub limit: usize,

    /// Also exit with 1 unless the pair is protected
    #[arg(long, switch = false)]
    pub fail: bool,

    /// Also compare values, not only keys
    #[arg(long, switch = false, help_heading = "Check")]
    pub deep: bool,

    /// Time limit of the check.
    ///
    /// When it is reached, the exit code is 2. From 1s to 1d.
    #[arg(
        long, value_name = "DURATION", default_value = "60s", value_parser = duration("1s", "1d"),
        help_heading = "Check"
    )]
    pub timeout: Duration,
}

/// Form of a check's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum CheckOutput {
    /// The same text as the monitor's `/check`.
    #[value(alias = "table")]
    Text,
    /// One JSON document.
    Json,
}
