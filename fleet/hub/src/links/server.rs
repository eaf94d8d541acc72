//! The listener for the page, the metrics and the probes.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use common_http::Peer;
use common_http::assets::{asset, file};
use common_http::auth::{Authentication, Realm, TokenAuth};
use common_http::host::{UnknownHost, check_host};
use common_http::response::{json, security_headers, text};
use common_runtime::Shutdown;
use common_runtime::flags::{listen, non_empty_text};
use common_runtime::metrics::CONTENT_TYPE;
use rust_embed::RustEmbed;
use tracing::info;

use super::cache::Cache;
use super::metrics;
use crate::context::Hub;
use crate::subscriptions;

const REALM: Realm = Realm { title: "etcd-sync fleet", name: "hub", cookie: "etcd-sync-hub" };

/// The flags of the page.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "Page and metrics")]
pub struct Args {
    /// Address of the page, /metrics, /healthz and /readyz
    #[arg(long, value_name = "ADDR:PORT", default_value = "127.0.0.1:8080", value_parser = listen)]
    listen: SocketAddr,

    /// File with the token that the page and /metrics require
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,

    /// Public host names of the page, if it has no token
    ///
    /// Without either, it answers only on loopback.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = non_empty_text)]
    allowed_host: Vec<String>,
}

/// Serves the web page, metrics and probes until shutdown. Runs on every replica.
pub async fn serve(args: Args, hub: Hub, mut shutdown: Shutdown) -> Result<()> {
    let auth = Arc::new(TokenAuth::new(REALM, args.token_file).context("--token-file")?);
    let listener = common_http::bind(args.listen)
        .await
        .with_context(|| format!("cannot listen on {}: pass a free address with --listen ADDR:PORT", args.listen))?;
    info!(address = %listener.local_addr()?, "serving /, /metrics, /healthz and /readyz");
    common_http::host::warn_about_unusable_hosts(&args.allowed_host);
    let server = Arc::new(Server {
        hub,
        auth,
        allowed_hosts: args.allowed_host,
        cache: Cache::default(),
        subscriptions: subscriptions::Cache::default(),
    });
    let serving = common_http::serve(listener, router(&server), None, async move { shutdown.requested().await });
    tokio::select! {
        served = serving => served.context("the HTTP server failed"),
        never = server.cache.run(&server.hub.client) => match never {},
    }
}

#[derive(RustEmbed)]
#[folder = "assets/"]
struct Assets;

struct Server {
    hub: Hub,
    auth: Arc<TokenAuth>,
    allowed_hosts: Vec<String>,
    cache: Cache,
    subscriptions: subscriptions::Cache,
}

fn router(server: &Arc<Server>) -> Router {
    Router::new()
        .route("/", get(async || file::<Assets>("index.html")))
        .route("/api/links", get(links))
        .route("/api/subscriptions", get(list_subscriptions))
        .route("/metrics", get(scrape))
        .route_layer(from_fn_with_state(Arc::clone(server), authorize))
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(ready))
        .route("/assets/{name}", get(asset::<Assets>))
        .merge(server.auth.login_route())
        .layer(from_fn(security_headers))
        .with_state(Arc::clone(server))
}

/// Requires the token if there is one. Otherwise it requires a known host name, which prevents DNS rebinding.
async fn authorize(
    State(server): State<Arc<Server>>,
    Extension(peer): Extension<Peer>,
    request: Request,
    next: Next,
) -> Response {
    match server.auth.authenticate(&request) {
        Err(error) => return server.auth.unavailable(&error),
        Ok(Authentication::Anonymous) => return server.auth.challenge(request.uri(), request.headers()),
        Ok(Authentication::Disabled) if let Err(UnknownHost(name)) = check_host(&request, &server.allowed_hosts) => {
            let advice = format!("unknown host name: start the hub with --token-file or --allowed-host={name}\n");
            return text(StatusCode::FORBIDDEN, advice);
        }
        Ok(Authentication::Disabled) if needs_token(request.uri().path(), peer.address, &server.allowed_hosts) => {
            let advice = "without a token, the page is served only on loopback: use `kubectl port-forward`, or set \
                          hub.tokenSecret or --token-file\n";
            return text(StatusCode::FORBIDDEN, advice);
        }
        Ok(_) => {}
    }
    next.run(request).await
}

/// Whether a client must not be served without a token. Setting a public host name publishes the page on purpose.
fn needs_token(path: &str, client: IpAddr, allowed_hosts: &[String]) -> bool {
    path != "/metrics" && !client.to_canonical().is_loopback() && allowed_hosts.is_empty()
}

async fn links(State(server): State<Arc<Server>>) -> Response {
    match server.cache.overview(&server.hub).map(|overview| serde_json::to_vec(&overview)) {
        Some(Ok(document)) => json(StatusCode::OK, document),
        Some(Err(error)) => text(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
        None => text(StatusCode::SERVICE_UNAVAILABLE, "cannot read the Links from the API server; see the hub's log\n"),
    }
}

async fn list_subscriptions(State(server): State<Arc<Server>>) -> Response {
    match server.subscriptions.document(&server.hub).await {
        Ok(document) => json(StatusCode::OK, document),
        Err(error) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{error}; run `etcd-sync-hub check`\n")),
    }
}

async fn scrape(State(server): State<Arc<Server>>) -> Response {
    let links = metrics::render(server.cache.overview(&server.hub).as_ref());
    ([("content-type", CONTENT_TYPE)], links + &server.hub.render_metrics()).into_response()
}

/// Serves the readiness probe. It does not wait for the Link cache, which a child could delay.
async fn ready(State(server): State<Arc<Server>>) -> Response {
    if server.hub.is_synced() {
        text(StatusCode::OK, "ok\n")
    } else {
        text(StatusCode::SERVICE_UNAVAILABLE, "the ManagedClusters have not been listed yet\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_hosts_get_only_the_metrics_without_a_token() {
        let is_refused = |path, client: &str| needs_token(path, client.parse().unwrap(), &[]);
        assert!(is_refused("/", "192.0.2.1") && is_refused("/api/subscriptions", "::ffff:192.0.2.1"));
        assert!(
            !is_refused("/", "::ffff:127.0.0.1") && !is_refused("/", "::1") && !is_refused("/metrics", "192.0.2.1")
        );
        assert!(!needs_token("/", [192, 0, 2, 1].into(), &["fleet.example".into()]));
    }
}
