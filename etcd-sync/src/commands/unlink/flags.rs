//! The flags of `unlink`.

use clap::Args;
use etcd_sync_config::args::link;

use crate::flags::confirm::ConfirmArgs;

/// `etcd-sync unlink`.
#[derive(Clone, Debug, Args)]
pub struct UnlinkArgs {
    /// Pair to remove (`status` lists all pairs)
    #[arg(value_name = "NAME", value_parser = link)]
    pub name: String,

    /// The plan and the confirmation.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}
