//! The credentials that a caller supplies for the target. Errors never quote them.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use common_runtime::pem;
use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::sign::SingleCertAndKey;

use crate::auth::User;
use crate::status::{Result, Status};

/// The header that becomes the target's `Authorization`. kube-apiserver forwards it, and does not audit it.
pub const CHILD_AUTHORIZATION: &str = "x-fleet-child-authorization";

/// The prefix of the user's extras that are meant for the target.
const EXTRA_PREFIX: &str = "clusternet-";

/// The characters that are percent-encoded in the name of an impersonation header.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// A token, a client certificate and impersonation headers, each of which may be absent.
#[derive(Default)]
pub struct Credentials {
    pub(super) headers: HeaderMap,
    pub(super) identity: Option<Arc<SingleCertAndKey>>,
}

impl Credentials {
    /// Reads [`CHILD_AUTHORIZATION`], Clusternet's extras and Clusterpedia's headers. The extras are removed from the user,
    /// so that no SubjectAccessReview contains them.
    pub fn take(user: &mut User, headers: &HeaderMap) -> Result<Credentials> {
        let extras = Vec::from_iter(user.extra.extract_if(.., |key, _| key.starts_with(EXTRA_PREFIX)));
        let extras =
            extras.iter().flat_map(|(key, values)| values.iter().map(|value| (&key[EXTRA_PREFIX.len()..], value)));
        let supplied = |extra: &str, header: &str| -> Vec<&[u8]> {
            let in_extras = extras.clone().filter(|(key, _)| *key == extra).map(|(_, value)| value.as_bytes());
            in_extras.chain(headers.get_all(header).iter().map(HeaderValue::as_bytes)).collect()
        };
        let mut credentials = Credentials::default();
        for token in supplied("token", "x-clusterpedia-proxy-token") {
            credentials.set_token(token)?;
        }
        for authorization in headers.get_all(CHILD_AUTHORIZATION) {
            credentials.set_authorization(authorization)?;
        }
        let certificates = supplied("certificate", "x-clusterpedia-proxy-client-cert");
        let keys = supplied("privatekey", "x-clusterpedia-proxy-client-key");
        credentials.identity = match (certificates.as_slice(), keys.as_slice()) {
            ([], []) => None,
            ([certificate], [key]) => Some(identity(certificate, key)?),
            _ => return Err(Status::bad_request("send one client certificate for the target, together with its key")),
        };
        for (key, value) in extras.filter(|(key, _)| key.starts_with("impersonate-")) {
            let name = HeaderName::try_from(utf8_percent_encode(key, ENCODED).to_string());
            let (Ok(name), Ok(value)) = (name, HeaderValue::from_bytes(value.as_bytes())) else {
                return Err(Status::bad_request("an extra clusternet-impersonate-* is not valid in an HTTP header"));
            };
            credentials.headers.append(name, value);
        }
        Ok(credentials)
    }

    /// Whether there is neither a token nor a certificate.
    pub fn is_anonymous(&self) -> bool {
        self.identity.is_none() && !self.headers.contains_key(AUTHORIZATION)
    }

    /// Sets the token from a header of the form `Bearer TOKEN`.
    pub fn set_authorization(&mut self, authorization: &HeaderValue) -> Result<()> {
        match authorization.as_bytes().split_at_checked("Bearer ".len()) {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case(b"Bearer ") => self.set_token(token),
            _ => Err(Status::bad_request("the authorization for the target must have the form `Bearer TOKEN`")),
        }
    }

    /// The `Authorization` header, if there are no other credentials.
    pub(super) fn into_only_token(mut self) -> Result<HeaderValue> {
        let token = self.headers.remove(AUTHORIZATION).filter(|_| self.headers.is_empty() && self.identity.is_none());
        token.ok_or_else(|| {
            Status::bad_request(
                "this cluster accepts only a token here; use the hub's proxy for certificates and impersonation",
            )
        })
    }

    fn set_token(&mut self, token: &[u8]) -> Result<()> {
        let token = token.trim_ascii();
        let is_valid = !token.is_empty() && token.iter().all(u8::is_ascii_graphic);
        let Some(mut value) = HeaderValue::try_from([b"Bearer ", token].concat()).ok().filter(|_| is_valid) else {
            return Err(Status::bad_request(
                "the token for the target is empty or not valid in an HTTP header; use printable ASCII without spaces",
            ));
        };
        value.set_sensitive(true);
        match self.headers.insert(AUTHORIZATION, value) {
            Some(_) => Err(Status::bad_request("the request has several tokens for the target; send only one")),
            None => Ok(()),
        }
    }
}

fn identity(certificate: &[u8], key: &[u8]) -> Result<Arc<SingleCertAndKey>> {
    let decode = |data: &[u8]| pem::text(&STANDARD.decode(data.trim_ascii()).ok()?).ok();
    let Some((certificate, key)) = decode(certificate).zip(decode(key)) else {
        return Err(Status::bad_request(
            "the client certificate and key for the target must be PEM, encoded as base64",
        ));
    };
    pem::certificates(&certificate)
        .and_then(|chain| pem::identity(chain, &key))
        .map_err(|error| Status::bad_request(format!("cannot use the client certificate for the target: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(extras: &[(&str, &str)]) -> User {
        let mut user = User::default();
        for &(key, value) in extras {
            user.extra.entry(key.to_owned()).or_default().push(value.to_owned());
        }
        user
    }

    #[test]
    fn only_token_and_impersonation_credentials_become_headers() {
        let mut user = user(&[
            ("clusternet-token", "s3cr3t"),
            ("clusternet-impersonate-group", "a"),
            ("clusternet-impersonate-group", "büro"),
            ("clusternet-impersonate-extra-example.com/team", "c"),
            ("clusternet-x-remote-user", "admin"),
            ("scopes", "view"),
        ]);
        let headers = Credentials::take(&mut user, &HeaderMap::new()).unwrap().headers;
        assert_eq!(headers[AUTHORIZATION], "Bearer s3cr3t");
        assert_eq!(Vec::from_iter(headers.get_all("impersonate-group")), ["a", "büro"]);
        assert_eq!(headers["impersonate-extra-example.com%2fteam"], "c");
        assert_eq!(headers.len(), 4);
        assert_eq!(Vec::from_iter(user.extra.keys()), ["scopes"]);
    }

    #[test]
    fn unusable_credentials_are_refused_without_quoting_them() {
        for extras in [
            &[("clusternet-token", "s3cr3t\r\nHost: a")][..],
            &[("clusternet-token", "")],
            &[("clusternet-token", "s3cr3t"), ("clusternet-token", "s3cr3t")],
            &[("clusternet-impersonate-user", "s3cr3t\n")],
            &[("clusternet-privatekey", "s3cr3t")],
            &[("clusternet-privatekey", "s3cr3t"), ("clusternet-certificate", "s3cr3t")],
            &[("clusternet-privatekey", "czNjcjN0"), ("clusternet-certificate", "czNjcjN0")],
        ] {
            let error = Credentials::take(&mut user(extras), &HeaderMap::new()).err().unwrap().to_string();
            assert!(!error.contains("s3cr3t"), "{error}");
        }
    }
}
