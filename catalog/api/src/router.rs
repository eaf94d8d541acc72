//! Takes a request through the checks that all requests share, and to its handler.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use common_apiserver::auth::Permission;
use common_apiserver::limits::check_size;
use common_apiserver::path;
use common_apiserver::proxy::Credentials;
use common_apiserver::status::{Result, Status, document};
use common_http::Peer;
use common_http::response::{security_headers, text};
use http::request::Parts;
use http::{Method, StatusCode};
use tracing::debug;

use crate::compression::{Verbatim, compress};
use crate::context::{Api, Context};
use crate::database::with_query_timeout;
use crate::reviews::{self, Review};
use crate::route::Route;
use crate::warnings::Warnings;
use crate::{clusters, collections, discovery, forward, limits, live, metrics, page, release, resources, watch};

/// Maximum wait of `/readyz` for the database.
const PING_TIMEOUT: Duration = Duration::from_secs(5);

/// All routes. Only the page, the probes and `/version` are open to anonymous clients.
pub fn router(api: Arc<Api>) -> Router {
    Router::new()
        .route("/healthz", get(async || text(StatusCode::OK, "ok")))
        .route("/livez", get(async || text(StatusCode::OK, "ok")))
        .route("/readyz", get(ready))
        .route("/version", get(async || document(&common_apiserver::discovery::version())))
        .fallback(authenticated)
        .layer(from_fn(security_headers))
        .with_state(api)
        .merge(page::routes())
        .layer(from_fn(compress))
        .layer(from_fn(limit_size))
}

async fn limit_size(request: Request, next: Next) -> Response {
    match check_size(&request, limits::URL_BYTES_MAX, limits::HEAD_BYTES_MAX) {
        Ok(()) => next.run(request).await,
        Err(status) => status.into_response(),
    }
}

async fn ready(State(api): State<Arc<Api>>) -> Response {
    match tokio::time::timeout(PING_TIMEOUT, api.database.store().ping()).await {
        Ok(Ok(())) => text(StatusCode::OK, "ok"),
        // Omit the cause: it can contain the database's host name, and the client may be anonymous.
        _ => text(StatusCode::SERVICE_UNAVAILABLE, "the database does not answer; run `etcd-sync-catalog status`"),
    }
}

async fn authenticated(State(api): State<Arc<Api>>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let warnings = Warnings::default();
    let mut response = handle(&api, &head, body, &warnings).await.into_response();
    warnings.write(response.headers_mut());
    // The parameters are not logged, because selectors can contain stored values.
    debug!(method = %head.method, path = ?head.uri.path(), status = response.status().as_u16(), "request");
    response
}

async fn handle(api: &Arc<Api>, head: &Parts, body: Body, warnings: &Warnings) -> Result<Response> {
    let peer = head.extensions.get::<Peer>().ok_or_else(|| Status::unavailable("the connection is unknown"))?;
    let mut user = api.authenticator.authenticate(peer, &head.headers).await?;
    api.rate_limiter.admit(&user.name, Instant::now())?;
    let credentials = Credentials::take(&mut user, &head.headers)?;
    // Warnings about the stored objects apply neither to a live cluster's response nor to a review.
    let discarded = Warnings::default();
    if let Some(selection) = forward::select(&api.args.forward, head)? {
        let context = Context::new(api, user, head, &discarded);
        let mut response = live::serve(&context, selection, credentials, head.clone(), body).await?;
        response.extensions_mut().insert(Verbatim);
        return Ok(response);
    }
    let path = path::decode(head.uri.path())?;
    let segments = path::segments(&path);
    let route = Route::parse(&segments);
    if let Some(review) = Review::of(&route).filter(|_| head.method == Method::POST) {
        let context = Context::new(api, user, head, &discarded);
        return with_query_timeout(
            api.args.query_timeout,
            reviews::serve(&context, review, &segments, credentials, head, body),
        )
        .await;
    }
    let context = Context::new(api, user, head, warnings);
    if head.method != Method::GET {
        return Err(Status::new(StatusCode::METHOD_NOT_ALLOWED, "the catalog is read-only and supports only GET"));
    }
    if !context.user.proxied && !matches!(route, Route::Clusters | Route::Unknown) {
        let permission = Permission::for_request(&head.method, &segments, None);
        // In discovery across clusters, a client requests every API group, and each has its own permission. Try the
        // user's rules first, to avoid one access review per group.
        if !(matches!(route, Route::Discovery(None, _)) && context.is_allowed_using_rules(&permission).await?) {
            api.authorizer.require(&context.user, &permission).await?;
        }
    }
    if path::is_watch(head.uri.query()) {
        return with_query_timeout(api.args.query_timeout, watch::serve(api, &context, head, route)).await;
    }
    with_query_timeout(api.args.query_timeout, dispatch(&context, route)).await
}

async fn dispatch(context: &Context<'_>, route: Route<'_>) -> Result<Response> {
    match route {
        Route::Clusters => clusters::list(context).await,
        Route::Metrics => Ok(metrics::scrape(context.api.database.store()).await),
        Route::OwnDiscovery(wanted) => discovery::serve_catalog_group(wanted),
        Route::Collections => collections::list(context),
        Route::Collection(name) => collections::get(context, name).await,
        Route::Version(cluster) => release::serve(context, cluster).await,
        Route::Discovery(cluster, wanted) => discovery::serve_stored_resources(context, cluster, wanted).await,
        Route::Objects(cluster, objects) => resources::serve(context, cluster, &objects).await,
        Route::Unknown => Err(Status::unknown_path()),
    }
}
