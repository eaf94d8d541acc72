//! The flags of `undo`.

use clap::Args;

use crate::flags::confirm::ConfirmArgs;
use crate::flags::dns::{DnsArgs, DnsConfig};

/// `etcd-sync undo`.
#[derive(Clone, Debug, Args)]
pub struct UndoArgs {
    /// Plan and questions.
    #[command(flatten)]
    pub confirm: ConfirmArgs,

    /// The platform's name.
    #[command(flatten)]
    pub dns: DnsArgs,
}

/// `undo`.
#[derive(Clone, Debug)]
pub struct UndoConfig {
    /// How it asks.
    pub confirm: ConfirmArgs,
    /// The platform's name; its addresses are those after the promotion.
    pub dns: DnsConfig,
}
