//! The metrics port of `clustersynchro-manager`, which has no API server.

use std::net::{IpAddr, SocketAddr};

use axum::Router;
use axum::routing::get;
use common_http::response::text;
use common_runtime::{Shutdown, flags};
use etcd_sync_catalog_store::Store;
use http::StatusCode;
use tokio::runtime::Handle;
use tracing::{info, warn};

use crate::{Error, metrics};

/// The port of Clusterpedia's manager.
const DEFAULT_PORT: u16 = 8081;

/// The flags of the metrics port, named as in Clusterpedia.
#[derive(Clone, Copy, Debug, clap::Args)]
#[command(next_help_heading = "Metrics")]
pub struct MetricsArgs {
    /// HTTP port of /metrics and /healthz, without authentication. 0 turns it off. Default: 8081, if that is free
    #[arg(long, value_name = "PORT")]
    metrics_port: Option<u16>,

    /// Address of --metrics-port
    #[arg(long, value_name = "IP", default_value = "127.0.0.1", value_parser = flags::address)]
    metrics_host: IpAddr,
}

/// Serves `/metrics` and `/healthz` until the shutdown.
pub async fn serve_metrics(args: MetricsArgs, store: Store, mut shutdown: Shutdown) -> Result<(), Error> {
    let mut stop = shutdown.clone();
    tokio::select! {
        Err(error) = listen(args, store, async move { stop.requested().await }) => Err(error),
        () = metrics::run_upkeep() => Ok(()),
        () = shutdown.requested() => Ok(()),
    }
}

async fn listen(args: MetricsArgs, store: Store, stop: impl Future<Output = ()> + Send + 'static) -> Result<(), Error> {
    let address = SocketAddr::new(args.metrics_host, args.metrics_port.unwrap_or(DEFAULT_PORT));
    if address.port() == 0 {
        return Ok(());
    }
    let failed = |error| Error::Metrics(address, error);
    let listener = match common_http::bind(address).await {
        Err(error) if args.metrics_port.is_none() => {
            warn!("{}", common_text::causes(&failed(error)));
            return Ok(());
        }
        bound => bound.map_err(failed)?,
    };
    // The server has its own runtime, but the database's connections belong to this one.
    let runtime = Handle::current();
    let scrape = move || async move {
        let scrape = runtime.spawn(async move { metrics::scrape(&store).await });
        scrape.await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
    };
    let router =
        Router::new().route("/metrics", get(scrape)).route("/healthz", get(async || text(StatusCode::OK, "ok")));
    info!(%address, "serving /metrics and /healthz");
    common_http::serve(listener, router, None, stop).await.map_err(failed)
}
