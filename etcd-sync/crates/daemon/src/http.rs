//! The synchronizer's HTTP server: `/healthz`, `/readyz` and `/metrics`.

use std::net::SocketAddr;
use std::sync::Arc;

use crate::error::RunError;
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::routing::get;
use common_runtime::metrics::CONTENT_TYPE;
use etcd_sync_config::certificates::CertificateFiles;
use etcd_sync_model::situation::AdviceReport;
use tracing::{error, info};

use super::health::Health;
use super::metrics::Metrics;

struct Server {
    health: Arc<Health>,
    metrics: Metrics,
    certificates: CertificateFiles,
}

/// Starts the server in the background. The expiry times of `certificates` are exported as metrics.
pub async fn serve(listen: SocketAddr, health: Arc<Health>, certificates: CertificateFiles) -> Result<(), RunError> {
    let failed = |error| RunError::Listen(listen, error);
    let listener = common_http::bind(listen).await.map_err(failed)?;
    info!(address = %listener.local_addr().map_err(failed)?, "serving /healthz, /readyz and /metrics");
    let server = Arc::new(Server { health, metrics: Metrics::new(), certificates });
    let router = Router::new()
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .with_state(server);
    tokio::spawn(async move {
        if let Err(error) = common_http::serve(listener, router, None, std::future::pending()).await {
            error!(%error, "the HTTP server failed: restart the program");
        }
    });
    Ok(())
}

/// Handles `/readyz`. With `?copying`, a running copy counts as ready, so that an installation need not wait for the
/// first sync.
async fn ready(State(server): State<Arc<Server>>, uri: Uri) -> (StatusCode, String) {
    match server.health.readiness(uri.query() == Some("copying")) {
        Ok(how) => (StatusCode::OK, format!("{how}\n")),
        Err(why) => {
            let advice =
                server.health.read(|state| state.paused.as_ref().and(state.advice.as_ref()).map(AdviceReport::text));
            (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n{}", advice.unwrap_or_default()))
        }
    }
}

async fn metrics(State(server): State<Arc<Server>>) -> ([(&'static str, &'static str); 1], String) {
    let expiry_times = server.certificates.expiry_times().await;
    let page = server.metrics.render(&server.health, expiry_times);
    ([("content-type", CONTENT_TYPE)], page)
}
