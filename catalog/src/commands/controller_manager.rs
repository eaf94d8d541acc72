//! The command `controller-manager`.

use std::process::ExitCode;

use anyhow::{Context, Result};
use common_runtime::Shutdown;
use etcd_sync_catalog_controller::{ReplicaArgs, run_policies};

use super::component::ComponentArgs;

/// Create PediaClusters from import policies
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The flags that `apiserver` has too.
    #[command(flatten)]
    pub component: ComponentArgs,
    #[command(flatten)]
    replica: ReplicaArgs,
}

/// Runs the command.
pub async fn run(args: Args) -> Result<ExitCode> {
    common_runtime::logging::log_build();
    let local = args.component.local().await?.context("there is no local cluster outside a pod: set --kubeconfig")?;
    run_policies(args.replica, local, Shutdown::on_signals()?).await?;
    Ok(ExitCode::SUCCESS)
}
