//! The command `run`.

use std::process::ExitCode;

use anyhow::Result;
use common_kube::Cluster;
use common_runtime::Shutdown;
use etcd_sync_catalog_api::ServerArgs;
use etcd_sync_catalog_controller::{Context, ControllerArgs};
use etcd_sync_catalog_core::decode::Options;
use etcd_sync_catalog_feeds::{Pair, PairArgs};
use etcd_sync_catalog_store::{Access, Clusters, Redaction, Store, WriteArgs};
use futures_util::TryFutureExt;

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
pub async fn run(args: Args, common: Common) -> Result<ExitCode> {
    common_runtime::logging::log_build();
    let Args { pair, write, mut server, component, controller } = args;
    let shutdown = Shutdown::on_signals()?;
    let gates = component.gates();
    server.remaining_item_count = gates.remaining_item_count;
    server.forward.allow_proxy_requests = gates.allow_proxy_requests;
    let decoder = Options { keep_managed_fields: !gates.prune_managed_fields, ..write.decoder_options() };
    let pair = Pair::new(pair)?;
    pair.validate(&decoder)?;
    let mut clusters = component.live_clusters(controller.replica.namespace(), gates.controller).await?;
    clusters.peer_proxy = pair.primary_proxy().cloned();
    let store = Store::open(&common.storage, Access::Write(&write)).await?;
    let written = if clusters.local.is_some() { Clusters::All } else { Clusters::Pair };
    // `Pair::run` redacts too, but while the API is served. In a shared database, only the leader may redact.
    if !store.is_shared() {
        let options = Options { encrypted: pair.encrypted_resources(), ..decoder.clone() };
        store.redact(&Redaction::new(&options, written)?).await?;
    }

    let context = Context {
        local: clusters.local.as_ref().map(Cluster::client),
        standby: pair.standby()?,
        pair_names: pair.names(),
        store: store.clone(),
        decoder: decoder.clone(),
        gates: gates.controller,
        imports_clusters: true,
    };
    let as_leader = async |term: Shutdown| pair.run(&store, &decoder, written, term).await;
    let writing = etcd_sync_catalog_controller::run(&controller, context, shutdown.clone(), as_leader);
    let serving = etcd_sync_catalog_api::serve(&server, clusters, store.clone(), shutdown);
    tokio::try_join!(writing.err_into::<anyhow::Error>(), serving.err_into())?;
    store.close().await;
    Ok(ExitCode::SUCCESS)
}
