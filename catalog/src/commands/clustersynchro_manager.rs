//! The command `clustersynchro-manager`.

use std::process::ExitCode;

use anyhow::{Context as _, Result};
use common_runtime::Shutdown;
use etcd_sync_catalog_api::{MetricsArgs, install_recorder, serve_metrics};
use etcd_sync_catalog_controller::{self as controller, Context, ControllerArgs};
use etcd_sync_catalog_core::decode;
use etcd_sync_catalog_store::{Access, Clusters, Redaction, Store, WriteArgs};
use futures_util::TryFutureExt;

use super::Common;
use super::component::ComponentArgs;

/// Run the feeds of PediaClusters
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The flags that `apiserver` has too.
    #[command(flatten)]
    pub component: ComponentArgs,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    controller: ControllerArgs,
    #[command(flatten)]
    metrics: MetricsArgs,
}

/// Runs the command.
pub async fn run(args: Args, common: Common) -> Result<ExitCode> {
    common_runtime::logging::log_build();
    install_recorder();
    let gates = args.component.gates();
    let local = args.component.local().await?.context("there is no local cluster outside a pod: set --kubeconfig")?;
    controller::check_namespace(&args.controller.replica, &local).await?;
    let shutdown = Shutdown::on_signals()?;
    let store = Store::open(&common.storage, Access::Write(&args.write)).await?;
    let context = Context {
        local: Some(local),
        standby: None,
        pair_names: Vec::new(),
        store: store.clone(),
        decoder: decode::Options { keep_managed_fields: !gates.prune_managed_fields, ..args.write.decoder_options() },
        gates: gates.controller,
        imports_clusters: false,
    };
    let redaction = Redaction::new(&context.decoder, Clusters::PediaClusters)?;
    let maintain = async |stop| {
        store.redact_and_maintain(&redaction, stop).await;
        Ok::<_, !>(())
    };
    let writing = controller::run(&args.controller, context, shutdown.clone(), maintain);
    let serving = serve_metrics(args.metrics, store.clone(), shutdown);
    tokio::try_join!(writing.err_into::<anyhow::Error>(), serving.err_into())?;
    Ok(ExitCode::SUCCESS)
}
