//! The flags of every command that shows a plan and asks before it changes anything.

use clap::Args;
use common_runtime::flags::Switch;

use crate::flags::output::TableOutput;

/// Flags for printing and confirming a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Args)]
pub struct ConfirmArgs {
    /// Output format.
    ///
    /// With json the command cannot ask for confirmation, so also pass --yes or --dry-run.
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Plan and confirmation")]
    pub output: TableOutput,

    /// Show the plan and change nothing
    #[arg(long, switch = false, help_heading = "Plan and confirmation")]
    pub dry_run: bool,

    /// Skip the confirmation
    #[arg(short, long, switch = false, help_heading = "Plan and confirmation")]
    pub yes: bool,
}
