//! The flags of `switchover`.

use clap::Args;

use crate::switch::flags::{ProcedureArgs, SwitchoverFlags};

/// `etcd-sync switchover`.
#[derive(Clone, Debug, Args)]
pub struct SwitchoverArgs {
    /// Shared with `failover`.
    #[command(flatten)]
    pub procedure: ProcedureArgs,

    #[command(flatten)]
    pub flags: SwitchoverFlags,
}
