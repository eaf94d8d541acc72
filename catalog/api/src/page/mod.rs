//! The web page.

/// The page at `/` and its assets. They hold no data and need no authentication: the page calls the API with the user's token.
#[allow(dead_code)]
pub fn routes() -> axum::Router {
    axum::Router::new()
}
