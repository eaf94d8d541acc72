//! The web page.

use axum::Router;
use axum::middleware::from_fn;
use axum::routing::get;
use common_http::assets::{asset, file};
use common_http::response::security_headers;
use rust_embed::RustEmbed;

/// The page at `/` and its assets. They hold no data and need no authentication: the page calls the API with the user's token.
pub fn routes() -> Router {
    Router::new()
        .route("/", get(async || file::<Assets>("index.html")))
        .route("/assets/{name}", get(asset::<Assets>))
        .route_layer(from_fn(security_headers))
}

#[derive(RustEmbed)]
#[folder = "assets/"]
struct Assets;
