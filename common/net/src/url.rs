//! The address of a proxy.

use std::fmt;
use std::str::FromStr;

use http::Uri;
use rustls::pki_types::ServerName;

/// A URL of the form `https://host[:port]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyUrl {
    pub(crate) host: ServerName<'static>,
    pub(crate) port: u16,
}

/// The text is not a [`ProxyUrl`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected https://HOST[:PORT] without a user or a path, like https://etcd-sync-hub:8123")]
pub struct InvalidProxyUrl;

impl FromStr for ProxyUrl {
    type Err = InvalidProxyUrl;

    fn from_str(text: &str) -> Result<ProxyUrl, InvalidProxyUrl> {
        parse(text.trim()).ok_or(InvalidProxyUrl)
    }
}

impl fmt::Display for ProxyUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "https://{}", authority(&self.host.to_str(), self.port))
    }
}

/// Formats `host:port`, with brackets around an IPv6 address.
pub(crate) fn authority(host: &str, port: u16) -> String {
    let host = host.trim_matches(['[', ']']);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn parse(text: &str) -> Option<ProxyUrl> {
    let uri: Uri = text.parse().ok()?;
    if uri.scheme_str() != Some("https") || uri.path() != "/" || text.contains(['@', '?', '#']) {
        return None;
    }
    let host = uri.host()?;
    let port = if uri.authority()?.as_str() == host { 443 } else { uri.port_u16().filter(|port| *port > 0)? };
    Some(ProxyUrl { host: host.trim_matches(['[', ']']).to_owned().try_into().ok()?, port })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proxy_url_has_only_a_host_and_a_port() {
        for (text, expected) in [
            ("https://hub:8123/", "https://hub:8123"),
            (" https://10.0.0.1 ", "https://10.0.0.1:443"),
            ("https://[fd00::1]:1", "https://[fd00::1]:1"),
        ] {
            assert_eq!(text.parse::<ProxyUrl>().unwrap().to_string(), expected);
        }
        for text in
            ["", "hub:1", "http://hub", "https://u:p@hub", "https://hub/x", "https://hub:0", "https://hub:65536"]
        {
            assert_eq!(text.parse::<ProxyUrl>(), Err(InvalidProxyUrl), "{text}");
        }
    }
}
