//! Files of web pages, built into the program. All pages share `base.css`, a few scripts, `icon.svg` and the login page; a program
//! adds its own `style.css` and scripts.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use rust_embed::RustEmbed;

use crate::response::text;

/// The files that all pages share.
#[derive(RustEmbed)]
#[folder = "assets/"]
pub struct SharedAssets;

/// The handler of `/assets/{name}`. Assets hold no data, so they need no authentication.
pub async fn asset<Assets: RustEmbed>(Path(name): Path<String>) -> Response {
    file::<Assets>(&name)
}

/// Responds with one of the program's `Assets`, or else with a shared one.
pub fn file<Assets: RustEmbed>(name: &str) -> Response {
    match Assets::get(name).or_else(|| SharedAssets::get(name)) {
        Some(file) => (StatusCode::OK, [("content-type", content_type(name))], file.data).into_response(),
        None => text(StatusCode::NOT_FOUND, "there is no such file\n"),
    }
}

/// The content type of an asset, by its extension.
pub fn content_type(name: &str) -> &'static str {
    match name.rsplit_once('.').map(|(_, extension)| extension) {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "application/octet-stream",
    }
}
