//! The route to a child cluster through the fleet's hub.
//!
//! These requests use the client of the local cluster. A PediaCluster chooses only the cluster ID, so it cannot direct the
//! catalog's own credentials to another server or to another local path.

use common_apiserver::proxy::CHILD_AUTHORIZATION;
use http::HeaderValue;
use http::request::{Builder, Request};

use super::EndpointError;

pub(super) const PREFIX: &str = "/apis/proxies.clusternet.io/v1alpha1/sockets/";
pub(super) const SUFFIX: &str = "/proxy/direct";

/// A child's path in the local API server, with the token for the child.
#[derive(Clone, PartialEq)]
pub struct Socket {
    path: String,
    authorization: HeaderValue,
}

impl Socket {
    /// Validates the path and the token. Errors quote neither.
    pub fn new(path: &str, token: &[u8]) -> Result<Socket, EndpointError> {
        let is_uuid = |id: &str| id.len() == 36 && id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
        if !path.strip_prefix(PREFIX).and_then(|rest| rest.strip_suffix(SUFFIX)).is_some_and(is_uuid) {
            return Err(EndpointError::InvalidHubPath);
        }
        let mut authorization = HeaderValue::from_bytes(&[b"Bearer ", token.trim_ascii()].concat())
            .map_err(|_| EndpointError::InvalidHubToken)?;
        authorization.set_sensitive(true);
        Ok(Socket { path: path.to_owned(), authorization })
    }

    /// Starts a GET request. Returns `None` if `target` could escape from the child cluster's proxy path. The check is
    /// needed because `target` can contain names that the child cluster supplied.
    pub fn get(&self, target: &str) -> Option<Builder> {
        let path = target.split('?').next()?;
        let is_inside = path.starts_with('/') && !path.contains('%') && !path.split('/').any(|part| part == "..");
        is_inside
            .then(|| Request::get(format!("{}{target}", self.path)).header(CHILD_AUTHORIZATION, &self.authorization))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_cannot_escape_child_cluster_proxy_path() {
        let path = format!("{PREFIX}dc91021d-2361-4f6d-a404-7c33b9e01118{SUFFIX}");
        let socket = Socket::new(&path, b"token\n").unwrap();
        let request = socket.get("/api?continue=a%2F..").unwrap().body(()).unwrap();
        assert_eq!(request.uri().to_string(), format!("{path}/api?continue=a%2F.."));
        assert_eq!(request.headers()[CHILD_AUTHORIZATION], "Bearer token");
        assert!(["/../x", "/%2e%2e/x", "x"].iter().all(|target| socket.get(target).is_none()));
        for other in ["/", &format!("{path}/.."), &format!("//a.example{path}"), &path.replace("dc9", "../")] {
            assert!(Socket::new(other, b"token").is_err(), "{other}");
        }
        assert!(Socket::new(&path, b"a\r\nb: c").is_err());
    }
}
