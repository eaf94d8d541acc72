//! The flags of `status`.

use clap::Args;
use common_runtime::flags::Switch;

use crate::flags::output::OutputArgs;

/// `etcd-sync status`.
#[derive(Clone, Copy, Debug, Args)]
#[command(next_help_heading = "Output")]
pub struct StatusArgs {
    #[command(flatten)]
    pub output: OutputArgs,

    /// Exit with 1 unless the pair is protected
    #[arg(long, switch = false)]
    pub fail: bool,

    /// Show all details, with epochs, cluster IDs and revisions
    #[arg(long, switch = false)]
    pub verbose: bool,
}
