//! The command `apiserver`.

use std::process::ExitCode;

use anyhow::Result;
use common_runtime::Shutdown;
use etcd_sync_catalog_api::ServerArgs;
use etcd_sync_catalog_store::{Access, Store, WriteArgs};

use super::Common;
use super::component::ComponentArgs;

/// Serve the Clusterpedia API without feeds
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    server: ServerArgs,
    /// The flags that `clustersynchro-manager` has too.
    #[command(flatten)]
    pub component: ComponentArgs,
}

/// Runs the command.
pub async fn run(mut args: Args, common: Common) -> Result<ExitCode> {
    let shutdown = Shutdown::on_signals()?;
    args.server.remaining_item_count = args.component.gates().remaining_item_count;
    let local = args.component.local().await?;
    // The server only reads, but it may start before any feed has created the database.
    let store = Store::open(&common.storage, Access::Write(&WriteArgs::default())).await?;
    etcd_sync_catalog_api::serve(&args.server, local, store, shutdown).await?;
    Ok(ExitCode::SUCCESS)
}
