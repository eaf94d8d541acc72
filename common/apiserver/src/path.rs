//! The path and the query of a request. No I/O.

use percent_encoding::percent_decode_str;

use crate::status::{Result, Status};

/// Decodes a path before it is split, as the Kubernetes API server does, so that both see the same segments.
pub fn decode(path: &str) -> Result<String> {
    let decoded = percent_decode_str(path).decode_utf8().ok().filter(|path| !path.contains('\0'));
    decoded.map(Into::into).ok_or_else(|| Status::bad_request("the path must be UTF-8 text without NUL characters"))
}

/// Splits a decoded path.
pub fn segments(path: &str) -> Vec<&str> {
    path.trim_matches('/').split('/').collect()
}

/// Whether a query asks for a watch.
pub fn is_watch(query: Option<&str>) -> bool {
    let watch = form_urlencoded::parse(query.unwrap_or_default().as_bytes()).find(|(name, _)| name == "watch");
    watch.is_some_and(|(_, value)| value != "0" && !value.eq_ignore_ascii_case("false"))
}
