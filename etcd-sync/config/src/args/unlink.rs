//! `etcd-sync unlink`.

use clap::Args;

use super::ConfirmArgs;
use super::values::link;

/// `etcd-sync unlink`.
#[derive(Clone, Debug, Args)]
pub struct UnlinkArgs {
    /// The link whose record is removed; `status` names all
    #[arg(value_name = "NAME", value_parser = link)]
    pub name: String,

    /// What it shows and asks.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}
