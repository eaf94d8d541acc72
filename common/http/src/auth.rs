//! Authentication with one shared token: programs send it in a header, and browsers log in and get a cookie.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::{AUTHORIZATION, COOKIE, SET_COOKIE, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::middleware::{Next, from_fn};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::post;
use axum::{Extension, Form, Router};
use common_runtime::input::{TokenError, read_token};
use common_text::causes;
use serde::Deserialize;

use crate::host::scheme;
use crate::response::text;
use crate::server::Peer;

const LOGIN_PAGE: &str = include_str!("../assets/login.html");

/// Limits of the body of a login request.
const LOGIN_BYTES_MAX: usize = 16 << 10;
const LOGIN_TIMEOUT: Duration = Duration::from_secs(15);

/// The names used in the login page and cookie. They are inserted without escaping.
#[derive(Clone, Copy, Debug)]
pub struct Realm {
    /// The heading of the login page.
    pub title: &'static str,
    /// The program in a sentence, as in "This monitor requires a token".
    pub name: &'static str,
    /// The beginning of the name of the cookie.
    pub cookie: &'static str,
}

/// Checks requests against the file of `--token-file`, which is read again for each request.
#[derive(Debug)]
pub struct TokenAuth {
    realm: Realm,
    file: Option<PathBuf>,
}

/// Result of checking a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Authentication {
    /// No token is configured.
    Disabled,
    /// The request has the token.
    Authenticated,
    /// The request has no token, or a wrong one.
    Anonymous,
}

#[derive(Deserialize)]
struct LoginForm {
    token: String,
    /// The address that the browser had asked for.
    #[serde(default)]
    next: String,
}

impl TokenAuth {
    /// Validates the token file. Without a file, authentication is disabled.
    pub fn new(realm: Realm, file: Option<PathBuf>) -> Result<Self, TokenError> {
        let auth = TokenAuth { realm, file };
        auth.token()?;
        Ok(auth)
    }

    /// Checks a request. If it has the token, its connection is [marked](Peer::mark_authenticated).
    ///
    /// # Errors
    /// The file cannot be used; respond with [`TokenAuth::unavailable`].
    pub fn authenticate(&self, request: &Request) -> Result<Authentication, TokenError> {
        let Some(token) = self.token()? else { return Ok(Authentication::Disabled) };
        if !has_token(request.headers(), self.realm.cookie, &token) {
            return Ok(Authentication::Anonymous);
        }
        if let Some(peer) = request.extensions().get::<Peer>() {
            peer.mark_authenticated();
        }
        Ok(Authentication::Authenticated)
    }

    /// The 401 response: for a browser the login page, which leads back to `uri`, and a hint for other clients.
    pub fn challenge(&self, uri: &Uri, headers: &HeaderMap) -> Response {
        if crate::accept::prefers(headers, "text/html", "text/plain") {
            return self.login_page("", uri.path_and_query().map_or("/", |wanted| wanted.as_str()));
        }
        let hint = "a token is required: send the header 'Authorization: Bearer TOKEN'\n";
        let mut response = text(StatusCode::UNAUTHORIZED, hint);
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        response
    }

    /// Logs why the file cannot be used, and gives the 503 response.
    pub fn unavailable(&self, error: &TokenError) -> Response {
        tracing::error!(error = causes(error), "cannot use --token-file");
        let body = format!("cannot read the token file; see the log of the {}\n", self.realm.name);
        text(StatusCode::SERVICE_UNAVAILABLE, body)
    }

    /// `POST /login`, to which the login page sends the token.
    pub fn login_route<S>(self: &Arc<Self>) -> Router<S> {
        let login = post(login).route_layer(from_fn(login_timeout)).route_layer(DefaultBodyLimit::max(LOGIN_BYTES_MAX));
        Router::new().route("/login", login).with_state(Arc::clone(self))
    }

    fn token(&self) -> Result<Option<String>, TokenError> {
        self.file.as_deref().map(read_token).transpose()
    }

    fn login_page(&self, message: &'static str, next: &str) -> Response {
        let Realm { title, name, .. } = self.realm;
        let page = LOGIN_PAGE.replace("{{title}}", title).replace("{{name}}", name).replace("{{message}}", message);
        let next = local_address(next).replace('&', "&amp;").replace('"', "&quot;");
        (StatusCode::UNAUTHORIZED, Html(page.replace("{{next}}", &next))).into_response()
    }
}

async fn login(
    State(auth): State<Arc<TokenAuth>>,
    peer: Option<Extension<Peer>>,
    headers: HeaderMap,
    Form(form): Form<LoginForm>,
) -> Response {
    let back = Redirect::to(local_address(&form.next));
    let token = match auth.token() {
        Ok(None) => return back.into_response(),
        Ok(Some(token)) => token,
        Err(error) => return auth.unavailable(&error),
    };
    if !constant_time_eq(form.token.trim(), &token) {
        return auth.login_page("The token is wrong.", &form.next);
    }
    let secure = if scheme(peer.as_deref(), &headers) == "https" { "; Secure" } else { "" };
    let cookie = format!("{}; HttpOnly; SameSite=Strict; Path=/{secure}", cookie(auth.realm.cookie, &token));
    ([(SET_COOKIE, cookie)], back).into_response()
}

/// `address` if it is a path on this server, or else the start page. Browsers take `//` and `/\` for another host.
fn local_address(address: &str) -> &str {
    let is_path = address.starts_with('/') && !address[1..].starts_with(['/', '\\']);
    if is_path && address.bytes().all(|byte| byte.is_ascii_graphic()) { address } else { "/" }
}

async fn login_timeout(request: Request, next: Next) -> Response {
    let response = tokio::time::timeout(LOGIN_TIMEOUT, next.run(request)).await;
    response.unwrap_or_else(|_| text(StatusCode::REQUEST_TIMEOUT, "the request timed out\n"))
}

fn has_token(headers: &HeaderMap, cookie_name: &str, token: &str) -> bool {
    let values = |name| headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    let credentials = values(AUTHORIZATION).filter_map(|value| value.split_once(' '));
    let mut bearer = credentials.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"));
    let mut cookies = values(COOKIE).flat_map(|value| value.split(';'));
    let expected = cookie(cookie_name, token);
    bearer.any(|(_, given)| constant_time_eq(given.trim(), token))
        || cookies.any(|given| constant_time_eq(given.trim(), &expected))
}

/// The cookie as `NAME=VALUE`. It has a hash, so that the browser does not store the token itself. All ports of a host
/// share their cookies, so each token has its own name.
fn cookie(name: &str, token: &str) -> String {
    let hash = hex::encode(digest(&SHA256, token.as_bytes()));
    format!("{name}-{}={hash}", &hash[..8])
}

fn constant_time_eq(one: &str, other: &str) -> bool {
    let digests = [one, other].map(|text| digest(&SHA256, text.as_bytes()));
    verify_slices_are_equal(digests[0].as_ref(), digests[1].as_ref()).is_ok()
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::http::HeaderName;

    use super::*;

    const REALM: Realm = Realm { title: "Test", name: "server", cookie: "test" };

    fn accepts(name: HeaderName, value: &str) -> bool {
        has_token(&HeaderMap::from_iter([(name, value.parse().unwrap())]), REALM.cookie, "s3cret")
    }

    #[test]
    fn authentication_accepts_only_the_configured_token() {
        assert!(accepts(AUTHORIZATION, "Bearer s3cret") && accepts(AUTHORIZATION, "bearer  s3cret"));
        assert!(accepts(COOKIE, &format!("{}; {}", cookie("test", "other"), cookie("test", "s3cret"))));
        for value in ["Bearer s3cre", "Bearer ", "Basic s3cret", "s3cret"] {
            assert!(!accepts(AUTHORIZATION, value), "{value}");
        }
        for value in ["test=s3cret", "test=", &cookie("x", "s3cret"), &cookie("test", "other")] {
            assert!(!accepts(COOKIE, value), "{value}");
        }
        assert!(!has_token(&HeaderMap::new(), REALM.cookie, "s3cret"));
    }

    #[test]
    fn servers_with_different_tokens_do_not_replace_each_others_cookie() {
        let name = |token| cookie("test", token).split_once('=').unwrap().0.to_owned();
        assert_ne!(name("one"), name("two"));
    }

    #[test]
    fn login_leads_back_only_to_this_server() {
        assert_eq!(local_address("/?q=%2Fa&difference=missed"), "/?q=%2Fa&difference=missed");
        for other in ["", "//example.com", "/\\example.com", "/\t/example.com", "https://example.com", "/ä"] {
            assert_eq!(local_address(other), "/", "{other}");
        }
    }

    #[test]
    fn token_file_is_rejected_if_empty_and_reloaded_if_changed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let new = || TokenAuth::new(REALM, Some(file.path().to_owned()));
        assert!(new().unwrap_err().to_string().contains("is empty"));
        std::fs::write(file.path(), "one\n").unwrap();
        let auth = new().unwrap();
        let request = Request::get("/").header(AUTHORIZATION, "Bearer one").body(Body::empty()).unwrap();
        assert_eq!(auth.authenticate(&request).unwrap(), Authentication::Authenticated);
        std::fs::write(file.path(), "two\n").unwrap();
        assert_eq!(auth.authenticate(&request).unwrap(), Authentication::Anonymous);
        assert_eq!(TokenAuth::new(REALM, None).unwrap().authenticate(&request).unwrap(), Authentication::Disabled);
    }
}
