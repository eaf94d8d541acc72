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
use tracing::{error, info};

use super::health::Health;
use super::metrics::Metrics;
use crate::health::Readiness;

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
    let snapshot = server.health.snapshot();
    match snapshot.readiness {
        Readiness::Ready(how) => (StatusCode::OK, format!("{how}\n")),
        Readiness::NotReady(how) if uri.query() == Some("copying") && snapshot.is_copying => {
            (StatusCode::OK, format!("{how}\n"))
        }
        Readiness::NotReady(why) => {
            let advice = server.health.advice().map(|advice| advice.text()).unwrap_or_default();
            (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n{advice}"))
        }
    }
}

async fn metrics(State(server): State<Arc<Server>>) -> ([(&'static str, &'static str); 1], String) {
    let expiry_times = server.certificates.expiry_times().await;
    let page = server.metrics.render(&server.health.snapshot(), expiry_times);
    ([("content-type", CONTENT_TYPE)], page)
}
