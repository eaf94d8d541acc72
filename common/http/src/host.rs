//! Checks the host name of a request. A hostile page can point its own name at this address (DNS rebinding) and make a browser inside
//! the network read the responses, so a name that others may own must be configured.

use std::net::IpAddr;

use axum::extract::Request;
use axum::http::header::HOST;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Uri};
use tracing::warn;

use crate::server::Peer;

/// Suffixes that no public DNS name has.
const INTERNAL: [&str; 3] = [".localhost", ".svc", ".svc.cluster.local"];

/// A host name that is not allowed, safe to print.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownHost(pub String);

/// Accepts only an IP address, a cluster-internal name, or a name in `configured`.
pub fn check_host(request: &Request, configured: &[String]) -> Result<(), UnknownHost> {
    let header = request.headers().get(HOST).map(|host| host.as_bytes());
    // Old clients may omit the Host header, but browsers never do.
    let Some(given) = request.uri().authority().map(|authority| authority.as_str().as_bytes()).or(header) else {
        return Ok(());
    };
    let authority = Authority::try_from(given).ok();
    let name = authority.as_ref().map(|authority| normalize(authority.host()));
    match name {
        Some(name) if is_allowed(&name, configured) => Ok(()),
        _ => Err(UnknownHost(name.unwrap_or_else(|| given.escape_ascii().to_string()))),
    }
}

/// Logs a warning for each entry of `--allowed-host` that no request can match.
pub fn warn_about_unusable_hosts(configured: &[String]) {
    for entry in configured.iter().filter(|entry| configured_name(entry).is_none()) {
        warn!("--allowed-host {entry:?} is ignored. List whole host names, such as dr.example.com");
    }
}

fn is_allowed(name: &str, configured: &[String]) -> bool {
    let address = name.trim_start_matches('[').trim_end_matches(']');
    // A name without a dot belongs to the local network.
    !name.contains('.')
        || address.parse::<IpAddr>().is_ok()
        || INTERNAL.iter().any(|ending| name.ends_with(ending))
        || configured.iter().any(|configured| configured_name(configured).as_deref() == Some(name))
}

/// The host name in a configured entry, which may have a port or be a URL. `None` if no request can match it.
fn configured_name(entry: &str) -> Option<String> {
    let uri: Uri = entry.trim().parse().ok()?;
    uri.host().filter(|name| !name.contains('*') && !name.starts_with('.')).map(normalize)
}

fn normalize(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

/// Returns `https` if the connection uses TLS, or if a proxy reports TLS in `X-Forwarded-Proto`.
pub fn scheme(peer: Option<&Peer>, headers: &HeaderMap) -> &'static str {
    let proxy = headers.get("x-forwarded-proto").and_then(|value| value.to_str().ok());
    let behind = proxy.is_some_and(|schemes| schemes.split(',').next().is_some_and(|first| first.trim() == "https"));
    if behind || peer.is_some_and(|peer| peer.tls) { "https" } else { "http" }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    fn allows(host: &str) -> Result<(), UnknownHost> {
        let request = Request::get("/check").header(HOST, host).body(Body::empty()).unwrap();
        check_host(&request, &["dr.example.com".into()])
    }

    #[test]
    fn unconfigured_public_host_names_are_refused() {
        for host in [
            "10.96.0.7",
            "10.96.0.7:31080",
            "[fd00::7]",
            "[fd00::7]:8081",
            "localhost:8081",
            "etcd-sync-monitor",
            "etcd-sync-monitor.cpaas-system.svc",
            "etcd-sync-monitor.cpaas-system.svc.cluster.local.",
            "DR.example.com:443",
        ] {
            assert_eq!(allows(host), Ok(()), "{host}");
        }
        for host in
            ["evil.example", "10.96.0.7.nip.io", "a.svc.evil.example", "localhost.evil.example", "x.dr.example.com"]
        {
            assert_eq!(allows(host), Err(UnknownHost(host.to_owned())));
        }
        assert!(allows("a b").is_err() && allows("").is_err());
        assert_eq!(check_host(&Request::new(Body::empty()), &[]), Ok(()));
        let absolute = Request::get("http://evil.example/check").header(HOST, "localhost").body(Body::empty()).unwrap();
        assert!(check_host(&absolute, &[]).is_err());
    }

    #[test]
    fn configured_names_are_normalized_like_those_of_requests() {
        for entry in ["dr.example.com:8443", "DR.example.com.", " dr.example.com.:80", "https://dr.example.com/check"] {
            assert!(is_allowed("dr.example.com", &[entry.into()]), "{entry}");
            assert!(!is_allowed("example.com", &[entry.into()]), "{entry}");
        }
        for entry in ["*.example.com", ".example.com", "a b", "/check"] {
            assert_eq!(configured_name(entry), None, "{entry}");
        }
    }

    #[test]
    fn scheme_follows_x_forwarded_proto() {
        let scheme = |value: &str| {
            scheme(None, &HeaderMap::from_iter([("x-forwarded-proto".parse().unwrap(), value.parse().unwrap())]))
        };
        assert_eq!(
            [scheme("https"), scheme("https, http"), scheme("http, https"), scheme("")],
            ["https", "https", "http", "http"]
        );
    }
}
