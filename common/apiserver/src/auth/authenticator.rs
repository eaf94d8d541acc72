//! Identifies the sender of a request: by the front proxy's headers, a client certificate or a bearer token, in this order.

use std::sync::Arc;
use std::time::Duration;

use common_http::Peer;
use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};
use k8s_openapi::api::authentication::v1::{TokenReview, TokenReviewSpec};
use kube::Client;
use percent_encoding::percent_decode_str;

use super::review::Reviewer;
use super::trust::{FrontProxy, Trust};
use super::user::User;
use crate::status::{Result, Status};

const TOKEN_LIFETIME: Duration = Duration::from_secs(10);

pub struct Authenticator {
    trust: Arc<Trust>,
    tokens: Option<Reviewer<Option<User>>>,
}

impl Authenticator {
    /// Creates an authenticator. Without a `client`, it rejects all bearer tokens.
    pub fn new(trust: Arc<Trust>, client: Option<Client>) -> Authenticator {
        Authenticator { trust, tokens: client.map(Reviewer::new) }
    }

    /// Returns the user, or the 401 response.
    pub async fn authenticate(&self, peer: &Peer, headers: &HeaderMap) -> Result<User> {
        let by_certificate = if peer.certificates.is_empty() {
            Err(unauthorized("send a bearer token or a client certificate"))
        } else {
            self.authenticate_certificate(peer, headers).await
        };
        let user = match (by_certificate, bearer_token(headers)) {
            (Ok(user), _) => user,
            (Err(_), Some(token)) => self.authenticate_token(token).await?,
            (Err(refusal), None) => return Err(refusal),
        };
        peer.mark_authenticated();
        // Reject impersonation. Ignoring it would run `kubectl --as` with the caller's own permissions.
        if headers.keys().any(|name| name.as_str().starts_with("impersonate-")) {
            return Err(Status::forbidden("impersonation works only through the cluster's API server"));
        }
        Ok(user)
    }

    /// Returns the anonymous user of a request that the front proxy has authorized. [`Authenticator::authenticate`]
    /// rejects such users.
    pub async fn proxied_anonymous_user(&self, peer: &Peer, headers: &HeaderMap) -> Option<User> {
        let user = user_from_proxy_headers(self.trust.published().await.front_proxy.as_ref()?, peer, headers)?;
        (user.name == "system:anonymous").then_some(user).inspect(|_| peer.mark_authenticated())
    }

    async fn authenticate_certificate(&self, peer: &Peer, headers: &HeaderMap) -> Result<User> {
        let from_file = self.trust.client_ca_file();
        let verify = |authorities: &common_http::ClientAuthorities| {
            let subject = authorities.verify(&peer.certificates).map_err(|error| unauthorized(&error.to_string()))?;
            let user = User { name: subject.common_name, groups: subject.organizations, ..User::default() };
            user.authenticated().ok_or_else(|| unauthorized("the client certificate names no user in its CN"))
        };
        let published = self.trust.published().await;
        if let Some(user) =
            published.front_proxy.as_ref().and_then(|proxy| user_from_proxy_headers(proxy, peer, headers))
        {
            return user.authenticated().ok_or_else(|| unauthorized("anonymous requests are not allowed"));
        }
        match from_file.as_deref().or(published.clients.as_ref()) {
            Some(authorities) => verify(authorities),
            None => Err(unauthorized("this server knows no CA for client certificates; see --client-ca-file")),
        }
    }

    async fn authenticate_token(&self, token: &str) -> Result<User> {
        let Some(reviewer) = &self.tokens else {
            return Err(unauthorized("this server has no cluster to check tokens; start it with --kubeconfig"));
        };
        let spec = TokenReviewSpec { token: token.to_owned(), audiences: None };
        let evaluate = |answer: TokenReview| {
            let status = answer.status.filter(|status| status.authenticated == Some(true));
            let user = status.and_then(|status| status.user).map(|user| User {
                name: user.username.unwrap_or_default(),
                uid: user.uid.unwrap_or_default(),
                groups: user.groups.unwrap_or_default(),
                extra: user.extra.unwrap_or_default(),
                proxied: false,
            });
            (user.and_then(User::authenticated), TOKEN_LIFETIME)
        };
        let user = reviewer.submit_cached(&TokenReview { spec, ..TokenReview::default() }, evaluate).await?;
        user.ok_or_else(|| unauthorized("the token is invalid or has expired"))
    }
}

fn unauthorized(reason: &str) -> Status {
    Status::new(StatusCode::UNAUTHORIZED, format!("Unauthorized: {reason}"))
}

/// The token in the header `Authorization`.
pub fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.trim().split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Reads the user from the headers, if the peer is the front proxy.
fn user_from_proxy_headers(proxy: &FrontProxy, peer: &Peer, headers: &HeaderMap) -> Option<User> {
    let values = |names: &[String]| -> Vec<String> {
        let values = names.iter().flat_map(|name| headers.get_all(name.as_str())).filter(|value| !value.is_empty());
        values.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).collect()
    };
    let name = values(&proxy.username_headers).into_iter().next()?;
    let subject = proxy.authorities.verify(&peer.certificates).ok()?;
    if !proxy.allowed_names.is_empty() && !proxy.allowed_names.contains(&subject.common_name) {
        return None;
    }
    let uid = values(&proxy.uid_headers).into_iter().next().unwrap_or_default();
    let mut user = User { name, uid, groups: values(&proxy.group_headers), proxied: true, ..User::default() };
    for prefix in proxy.extra_prefixes.iter().map(|prefix| prefix.to_ascii_lowercase()) {
        for (header, value) in headers {
            let Some(key) = header.as_str().strip_prefix(&prefix) else { continue };
            let key = percent_decode_str(key).decode_utf8_lossy().into_owned();
            user.extra.entry(key).or_default().push(String::from_utf8_lossy(value.as_bytes()).into_owned());
        }
    }
    Some(user)
}
