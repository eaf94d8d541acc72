//! The HTTP server. If a token is configured, every route with cluster data requires it, except `/check`.

mod access;
mod api;
mod check;
mod metrics;
mod pages;
mod rendered;

use std::sync::Arc;

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::routing::{get, post};
use common_http::ServerCertificate;
use common_http::assets::asset;
use common_http::auth::TokenAuth;
use common_http::response::security_headers;
use common_runtime::Shutdown;
use etcd_sync_config::certificates::CertificateFiles;
use etcd_sync_model::compare::check::Presentation;
use etcd_sync_model::situation::Installation;
use tokio::sync::Semaphore;
use tracing::info;

use self::metrics::Metrics;
use self::rendered::ReportCache;
use crate::board::StatusBoard;
use crate::checks::Checks;
use crate::flags::MonitorConfig;

/// Maximum number of open dashboards.
const DASHBOARDS_MAX: usize = 100;

/// The state of the HTTP handlers.
struct Server {
    config: Arc<MonitorConfig>,
    installation: Installation,
    board: Arc<StatusBoard>,
    checks: Checks,
    metrics: Metrics,
    certificates: CertificateFiles,
    auth: Arc<TokenAuth>,
    dashboard_permits: Arc<Semaphore>,
    /// Separate caches for anonymous and authenticated clients, so that neither group blocks the other.
    report_caches: [ReportCache; 2],
    stop: Shutdown,
}

impl Server {
    fn presentation(&self, limit: usize) -> Presentation<'_> {
        Presentation { scope: &self.config.shared.scope, installation: &self.installation, limit }
    }
}

/// Serves requests until the shutdown.
pub async fn serve(
    config: Arc<MonitorConfig>,
    installation: Installation,
    board: Arc<StatusBoard>,
    checks: Checks,
    stop: Shutdown,
) -> Result<()> {
    common_http::host::warn_about_unusable_hosts(&config.args.allowed_host);
    let listen = config.args.listen_address.apply_to(config.args.listen);
    let listener = common_http::bind(listen).await.with_context(|| {
        format!("cannot listen on {listen}: pass a free address with --listen ADDR:PORT, or correct --listen-address")
    })?;
    info!(address = %listener.local_addr()?, "serving /, /check, /metrics, /healthz and /readyz");
    let auth = Arc::new(TokenAuth::new(access::REALM, config.args.token_file.clone()).context("--token-file")?);
    let tls_files = config.args.tls_cert.clone().zip(config.args.tls_key.clone());
    let identity = tls_files.map(|(cert, key)| ServerCertificate::load(cert, key)).transpose();
    let identity = identity.context("--tls-cert, --tls-key")?;
    let metrics = Metrics::new();
    let certificates = CertificateFiles::new(&config.shared);
    let pages = Arc::new(Semaphore::new(DASHBOARDS_MAX));
    let server = Arc::new(Server {
        config,
        installation,
        board,
        checks,
        metrics,
        certificates,
        auth,
        dashboard_permits: pages,
        report_caches: Default::default(),
        stop: stop.clone(),
    });
    let router = router(server);
    let mut ending = stop;
    common_http::serve(listener, router, identity, async move { ending.requested().await })
        .await
        .context("the HTTP server failed")
}

fn router(server: Arc<Server>) -> Router {
    let protected = Router::new()
        .route("/", get(pages::dashboard))
        .route("/check", get(check::check))
        .route("/metrics", get(metrics::metrics))
        .route("/api/state", get(api::state))
        .route("/api/events", get(api::events))
        .route("/api/differences", get(api::differences))
        .route("/api/check", post(api::begin))
        .layer(from_fn_with_state(Arc::clone(&server), access::authorize));
    let open = Router::new()
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(ready))
        .merge(server.auth.login_route())
        .route("/assets/{name}", get(asset::<pages::Assets>));
    open.merge(protected).layer(from_fn(security_headers)).with_state(server)
}

/// Ready after the first attempt to read both clusters, even a failed one. The monitor must stay in service to report
/// the error.
async fn ready(State(server): State<Arc<Server>>) -> (StatusCode, String) {
    match (server.board.last_observed(), crate::direction::pause_text(&server.config)) {
        (Some(_), None) => (StatusCode::OK, "answering\n".to_owned()),
        (Some(_), Some(why)) => (StatusCode::OK, format!("answering; paused: {why}\n")),
        (None, _) => (StatusCode::SERVICE_UNAVAILABLE, "waiting for the first read of both clusters\n".to_owned()),
    }
}
