//! The command `run`.

use std::process::ExitCode;

use anyhow::Result;
use etcd_sync_catalog_api::ServerArgs;
use etcd_sync_catalog_controller::ControllerArgs;
use etcd_sync_catalog_feeds::PairArgs;
use etcd_sync_catalog_store::WriteArgs;

use super::Common;
use super::component::ComponentArgs;

/// Run the feeds of a pair and the API server
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    pair: PairArgs,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    server: ServerArgs,
    /// The flags that Clusterpedia's components have too.
    #[command(flatten)]
    pub component: ComponentArgs,
    #[command(flatten)]
    controller: ControllerArgs,
}

/// Runs the command.
pub async fn run(_args: Args, _common: Common) -> Result<ExitCode> {
    todo!()
}
