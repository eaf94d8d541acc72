//! The aggregated API. This module authenticates and authorizes requests, and passes them to the module of their group.

mod proxy;
mod sockets;

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use common_apiserver::auth::{Authenticator, Authorizer, Permission, Trust};
use common_apiserver::discovery::{self, Discovery};
use common_apiserver::limits::check_size;
use common_apiserver::path;
use common_apiserver::proxy::Credentials;
use common_apiserver::status::{Result, Status, document};
use common_http::{Limits, Peer, ServerCertificate};
use common_runtime::Shutdown;
use futures_util::FutureExt;
use http::{Method, StatusCode};
use serde_json::json;
use tracing::debug;

use self::sockets::{GROUP, Sockets, VERSION};
use crate::context::Hub;
use crate::health;
use crate::shadow::{self, Caller, Shadow};
use crate::tunnel::Tunnels;

/// The flags of the aggregated API.
pub type Args = common_apiserver::ServingArgs;

/// The served groups with their versions.
pub const GROUPS: [(&str, &str); 2] = [(GROUP, VERSION), (shadow::GROUP, shadow::VERSION)];

const HEAD_BYTES_MAX: usize = 64 << 10;

/// The server accepts headers above `HEAD_BYTES_MAX`, so that the handler can reject them with an error that states
/// their size. The connection limit lets 2,000 agents connect at once.
const LIMITS: Limits = Limits { header_bytes: 2 * HEAD_BYTES_MAX, connection_scale: 12 };

struct Server {
    authenticator: Authenticator,
    authorizer: Authorizer,
    shadow: Shadow,
    sockets: Sockets,
}

/// Serves until the shutdown, whether or not this replica leads.
pub async fn serve(
    args: Args,
    certificate: ServerCertificate,
    shadow: Shadow,
    hub: Hub,
    tunnels: Tunnels,
    shutdown: Shutdown,
) -> anyhow::Result<()> {
    common_http::raise_open_file_limit();
    let trust = Arc::new(Trust::new(args.client_ca_file.clone(), Some(hub.client.clone()))?);
    let server = Server {
        authenticator: Authenticator::new(Arc::clone(&trust), Some(hub.client.clone())),
        authorizer: Authorizer::new(Some(hub.client.clone())),
        shadow,
        sockets: Sockets { hub, tunnels },
    };
    let router = Router::new()
        .route("/healthz", get("ok"))
        .route("/livez", get("ok"))
        .route("/readyz", get(ready))
        .fallback(handle_and_log)
        .with_state(Arc::new(server));
    tokio::select! {
        served = common_apiserver::serve(&args, certificate, router, LIMITS, shutdown) => Ok(served?),
        never = trust.follow().then(|()| pending()) => never,
    }
}

async fn ready(State(server): State<Arc<Server>>) -> Result<&'static str> {
    server.sockets.require_synced().map(|()| "ok")
}

async fn handle_and_log(
    State(server): State<Arc<Server>>,
    Extension(peer): Extension<Peer>,
    request: Request,
) -> Response {
    let method = request.method().clone();
    let uri = request.uri().clone();
    let response = handle(&server, &peer, request).await.into_response();
    // The query is not logged, because the command of an `exec` can contain credentials.
    debug!(%method, path = ?uri.path(), status = response.status().as_u16(), "request");
    response
}

async fn handle(server: &Server, peer: &Peer, request: Request) -> Result<Response> {
    check_size(&request, HEAD_BYTES_MAX, HEAD_BYTES_MAX)?;
    let mut user = match server.authenticator.authenticate(peer, request.headers()).await {
        // Proxy requests may be anonymous here, because the child authenticates the caller. The parent's RBAC still
        // decides whether anonymous users may use the proxy.
        Err(refusal) if is_for_child(request.uri().path()) => {
            server.authenticator.proxied_anonymous_user(peer, request.headers()).await.ok_or(refusal)?
        }
        user => user?,
    };
    let credentials = Credentials::take(&mut user, request.headers())?;
    let path = path::decode(request.uri().path())?;
    let segments = path::segments(&path);
    if !user.proxied {
        let permission = Permission::for_request(request.method(), &segments, request.uri().query());
        server.authorizer.require(&user, &permission).await?;
    }
    let groups = || BTreeMap::from(GROUPS.map(|(group, version)| (group, vec![version])));
    let sockets = &server.sockets;
    match segments[..] {
        ["apis", GROUP, VERSION, "sockets", id, "proxy", ref rest @ ..] => {
            proxy::forward(sockets, id, rest, credentials, request).await
        }
        ["apis", shadow::GROUP, shadow::VERSION, ref rest @ ..] if !rest.is_empty() => {
            Ok(server.shadow.handle(Caller { user: &user, authorizer: &server.authorizer }, rest, request).await)
        }
        _ if request.method() != Method::GET => {
            Err(Status::new(StatusCode::METHOD_NOT_ALLOWED, "this path supports only GET"))
        }
        ["apis"] => discovery::groups(groups(), Discovery::Groups),
        ["apis", group] => discovery::groups(groups(), Discovery::Group(group)),
        // Serve discovery even if the feature gate is off, because an unavailable APIService blocks namespace deletion.
        ["apis", shadow::GROUP, shadow::VERSION] => Ok(shadow::discovery()),
        ["apis", GROUP, VERSION] => Ok(sockets::resources()),
        ["apis", GROUP, VERSION, "health"] => {
            Ok(document(&json!(health::check_permissions(&sockets.hub, server.shadow.reserved_namespace()).await)))
        }
        ["apis", GROUP, VERSION, "sockets"] => sockets.list(&request),
        ["apis", GROUP, VERSION, "sockets", id] | ["apis", GROUP, VERSION, "sockets", id, "attach"] => {
            sockets.get(id, &user, request).await
        }
        _ => Err(Status::unknown_path()),
    }
}

fn is_for_child(path: &str) -> bool {
    path::decode(path)
        .is_ok_and(|path| matches!(path::segments(&path)[..], ["apis", GROUP, VERSION, "sockets", _, "proxy", ..]))
}
