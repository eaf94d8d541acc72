//! The command `apiserver`.

use std::process::ExitCode;

use anyhow::Result;
use common_runtime::Shutdown;
use etcd_sync_catalog_api::ServerArgs;
use etcd_sync_catalog_controller::system_namespace;
use etcd_sync_catalog_store::{Access, Store, WriteArgs};

use super::Common;
use super::component::ComponentArgs;

/// Serve the Clusterpedia API without feeds
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    server: ServerArgs,
    /// Namespace of the Secrets of PediaClusters. Default: the pod's namespace, or clusterpedia-system outside a pod
    #[arg(long, value_name = "NAMESPACE", help_heading = "Forwarding")]
    system_namespace: Option<String>,
    /// The flags that `clustersynchro-manager` has too.
    #[command(flatten)]
    pub component: ComponentArgs,
}

/// Runs the command.
pub async fn run(mut args: Args, common: Common) -> Result<ExitCode> {
    common_runtime::logging::log_build();
    let shutdown = Shutdown::on_signals()?;
    let gates = args.component.gates();
    args.server.forward.allow_proxy_requests = gates.allow_proxy_requests;
    args.server.remaining_item_count = gates.remaining_item_count;
    let clusters = args.component.live_clusters(system_namespace(args.system_namespace), gates.controller).await?;
    // The server only reads, but it may start before any feed has created the database.
    let store = Store::open(&common.storage, Access::Write(&WriteArgs::default())).await?;
    etcd_sync_catalog_api::serve(&args.server, clusters, store, shutdown).await?;
    Ok(ExitCode::SUCCESS)
}
