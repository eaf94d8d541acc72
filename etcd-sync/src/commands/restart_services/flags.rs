//! The flags of `restart-services`.

use clap::Args;

use crate::flags::confirm::ConfirmArgs;
use crate::kubernetes::flags::RestartArgs;

/// `etcd-sync restart-services`.
#[derive(Clone, Debug, Args)]
pub struct RestartServicesArgs {
    /// The pods to restart.
    #[command(flatten)]
    pub restart: RestartArgs,

    /// The plan and the confirmation.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}
