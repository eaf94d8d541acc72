//! The flags of `plan`.

use clap::Args;
use common_runtime::flags::{Switch, non_empty_text};
use etcd_sync_daemon::settings::DeletionLimitArgs;

use crate::flags::output::{TableOutput, limit};

/// `etcd-sync plan`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Output")]
pub struct PlanArgs {
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "table")]
    pub output: TableOutput,

    /// Number of keys to show per outcome (0: all)
    #[arg(long, value_name = "KEYS", default_value = "10", value_parser = limit)]
    pub limit: usize,

    /// Also show what needs no action.
    ///
    /// That is the passed checks, the keys of every outcome, the reasons for filtering, and the ordinary conflicts.
    /// --limit 0 implies it.
    #[arg(long, switch = false)]
    pub verbose: bool,

    /// Show whether this key is synchronized, and why.
    ///
    /// Only the named keys are shown. May be repeated.
    #[arg(long, value_name = "KEY", value_parser = non_empty_text)]
    pub explain: Vec<String>,

    /// The limits that the synchronizer runs with.
    #[command(flatten)]
    pub deletion_limits: DeletionLimitArgs,
}
