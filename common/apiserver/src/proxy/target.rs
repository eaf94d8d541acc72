//! The server and the path that a request is forwarded to.

use std::sync::Arc;

use common_runtime::pem::{self, PemError};
use common_text::causes;
use http::{HeaderValue, Uri};
use kube::client::ConfigExt;
use percent_encoding::percent_decode_str;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use tokio_rustls::TlsConnector;

use crate::status::{Result, Status};

const URL_BYTES_MAX: usize = 2_048;

/// An HTTP or HTTPS server. Its certificate is always verified.
#[derive(Clone, Debug)]
pub struct Target {
    /// The CAs of the server's certificate, in DER; `None` for the system's.
    pub authorities: Option<Vec<Vec<u8>>>,
    /// The name that the certificate must have.
    server_name: ServerName<'static>,
    url: Uri,
    host: String,
    port: u16,
    host_header: HeaderValue,
}

/// The part of a percent-encoded path after its first `skipped` segments, with a leading slash.
///
/// A path is refused if decoding or normalizing it would change its segments, because the target could then serve
/// another path than the one that was authorized.
pub fn path_below(path: &str, skipped: usize) -> Result<&str> {
    let is_ambiguous = |segment| {
        let segment = Vec::from_iter(percent_decode_str(segment));
        matches!(&segment[..], b"." | b"..")
            || segment.iter().any(|byte| b"/\\".contains(byte) || byte.is_ascii_control())
    };
    if path.contains("//") || path.split('/').any(is_ambiguous) {
        return Err(Status::bad_request(
            "a proxied path must not contain empty segments, `.`, `..`, encoded slashes, backslashes or control characters",
        ));
    }
    Ok(path.match_indices('/').nth(skipped).map_or("/", |(start, _)| &path[start..]))
}

impl Target {
    /// Parses `http[s]://HOST[:PORT][/PREFIX]`.
    pub fn parse(url: &str) -> Option<Target> {
        let is_plain = url.len() <= URL_BYTES_MAX && !url.contains(['@', '?', '#']);
        let url = url.parse::<Uri>().ok().filter(|_| is_plain)?;
        let host = url.host()?;
        let authority = url.authority()?.as_str();
        let default_port = match url.scheme_str()? {
            "https" => 443,
            "http" => 80,
            _ => return None,
        };
        let port = if authority == host { default_port } else { url.port_u16().filter(|port| *port != 0)? };
        Some(Target {
            authorities: None,
            server_name: ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).ok()?,
            host: host.to_owned(),
            port,
            host_header: HeaderValue::from_str(authority).ok()?,
            url,
        })
    }

    /// Applies a kubeconfig's `tls-server-name`. Returns `None` if the name is invalid.
    pub fn with_server_name(self, name: Option<&str>) -> Option<Target> {
        let Some(name) = name else { return Some(self) };
        Some(Target { server_name: ServerName::try_from(name.to_owned()).ok()?, ..self })
    }

    /// Trusts only the CAs in this PEM text.
    pub fn trust(&mut self, authorities: &[u8]) -> std::result::Result<(), PemError> {
        let certificates = pem::certificates(&pem::text(authorities)?)?;
        self.authorities = Some(certificates.iter().map(|certificate| certificate.to_vec()).collect());
        Ok(())
    }

    /// The address to connect to, as `host:port`.
    pub fn address(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// The host, without the brackets of an IPv6 address, and the port.
    pub fn host_and_port(&self) -> (&str, u16) {
        (self.host.trim_matches(['[', ']']), self.port)
    }

    /// Whether the scheme is `https`.
    pub fn is_tls(&self) -> bool {
        self.url.scheme_str() == Some("https")
    }

    /// A client of this API server that has no credentials of its own; `None` if the CAs are unusable.
    pub fn anonymous_client(&self) -> Option<kube::Client> {
        let mut config = self.client_config();
        config.tls_server_name = Some(self.server_name.to_str().into_owned());
        kube::Client::try_from(config).ok()
    }

    pub(super) fn host_header(&self) -> HeaderValue {
        self.host_header.clone()
    }

    pub(super) fn prefix(&self) -> &str {
        self.url.path().trim_end_matches('/')
    }

    /// The TLS settings for one connection. They are never reused, so no caller resumes the session of another.
    pub(super) fn tls(
        &self,
        identity: Option<Arc<SingleCertAndKey>>,
    ) -> Result<Option<(TlsConnector, ServerName<'static>)>> {
        if !self.is_tls() {
            return match identity {
                Some(_) => Err(Status::bad_request("a client certificate needs an HTTPS target")),
                None => Ok(None),
            };
        }
        let mut config = self
            .client_config()
            .rustls_client_config()
            .map_err(|error| Status::unavailable(format!("cannot use the cluster's CA: {}", causes(&error))))?;
        if let Some(identity) = identity {
            config.client_auth_cert_resolver = identity;
        }
        Ok(Some((Arc::new(config).into(), self.server_name.clone())))
    }

    fn client_config(&self) -> kube::Config {
        // This fails only if a crypto provider is already installed.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let mut config = kube::Config::new(self.url.clone());
        config.root_cert.clone_from(&self.authorities);
        config
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_traversal_in_proxied_path_is_rejected() {
        for (path, below) in
            [("/a/b", "/"), ("/a/b/", "/"), ("/a/b/c%20d/", "/c%20d/"), ("/a/b/..c/%252f", "/..c/%252f")]
        {
            assert_eq!(path_below(path, 2).unwrap(), below);
        }
        for path in
            ["/a/b/..", "/a/b/%2E%2e/c", "/a/./b", "/a%2Fb/c", "/a/b/c%2f", "/a/b/%5c", "/a/b//c", "/a/b/%0d%0a"]
        {
            assert!(path_below(path, 2).is_err(), "{path}");
        }
    }

    #[test]
    fn target_url_parses_into_address_and_path_prefix() {
        for (url, address) in
            [("https://a.example", "a.example:443"), ("http://a", "a:80"), ("https://[::1]:1", "[::1]:1")]
        {
            assert_eq!(Target::parse(url).unwrap().address(), address);
        }
        assert_eq!(Target::parse("https://a/k8s/").unwrap().prefix(), "/k8s");
        for url in
            ["a:1", "ftp://a", "http://", "http://u@a", "http://a?b", "http://a:0", "http://a:65536", "http://a:x"]
        {
            assert!(Target::parse(url).is_none(), "{url}");
        }
    }
}
