//! Selects the proxy for the parent from `HTTPS_PROXY` and `NO_PROXY`, by the rules of kubectl and Helm.

use std::env;
use std::net::IpAddr;

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;

/// `HTTPS_PROXY` is not a supported URL. The message omits the value, which can contain a password.
#[derive(Debug, PartialEq, thiserror::Error)]
#[error(
    "HTTPS_PROXY must be a URL like http://HOST:PORT or socks5://HOST:PORT; correct it, or add the parent to NO_PROXY"
)]
pub struct InvalidProxy;

/// The proxy for a server, with its user and password; `None` for a direct connection.
pub fn from_environment(server: &Uri) -> Result<Option<Uri>, InvalidProxy> {
    let variable = |names: [&str; 2]| {
        names.into_iter().find_map(|name| env::var(name).ok().filter(|value| !value.is_empty())).unwrap_or_default()
    };
    select_proxy(server, variable(["HTTPS_PROXY", "https_proxy"]).trim(), &variable(["NO_PROXY", "no_proxy"]))
}

fn select_proxy(server: &Uri, proxy: &str, exceptions: &str) -> Result<Option<Uri>, InvalidProxy> {
    if proxy.is_empty() || is_exempt(server, exceptions) {
        return Ok(None);
    }
    let url = if proxy.contains("://") { proxy.to_owned() } else { format!("http://{proxy}") };
    // An https:// proxy is not supported, because kube would verify its certificate against the parent's CA.
    let is_supported = |url: &Uri| matches!(url.scheme_str(), Some("http" | "socks5"));
    url.parse().ok().filter(is_supported).map(Some).ok_or(InvalidProxy)
}

fn is_exempt(server: &Uri, exceptions: &str) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']);
    // `Matcher` does not support ports, brackets or wildcards, so strip them. A port that differs from the server's is
    // not stripped, so that entry never matches.
    let port = format!(":{}", server.port_u16().unwrap_or(443));
    let entries = Vec::from_iter(exceptions.split(',').map(str::trim));
    let hosts = entries.iter().map(|entry| entry.strip_suffix(&port).unwrap_or(entry).trim_matches(['[', ']', '*']));
    // An entry with a leading dot covers only subdomains.
    let hosts = hosts.filter(|entry| entry.strip_prefix('.') != Some(host));
    let matcher = Matcher::builder().all("http://proxy").no(Vec::from_iter(hosts).join(",")).build_lossy();
    host == "localhost"
        || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
        || entries.contains(&"*")
        || matcher.intercept(server).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_entries_match_by_domain_ip_cidr_and_port() {
        for (server, exempting, other) in [
            ("https://api.example.com", "a, example.com", "ample.com,"),
            ("https://api.example.com", "*.example.com", "*.api.example.com"),
            ("https://api.example.com:6443", "api.example.com:6443", "api.example.com:443"),
            ("https://192.0.2.1:6443", "192.0.2.0/24", "192.0.2.2"),
            ("https://192.0.2.1", "*", ""),
            ("https://[2001:db8::1]:6443", "[2001:db8::1]:6443", "2001:db8:1::/48"),
        ] {
            let server = server.parse().unwrap();
            assert_eq!(select_proxy(&server, "proxy:3128", exempting), Ok(None), "{exempting}");
            assert_eq!(select_proxy(&server, "proxy:3128", other), Ok("http://proxy:3128".parse().ok()), "{other}");
        }
    }

    #[test]
    fn invalid_proxy_url_is_rejected_unless_server_is_loopback() {
        for proxy in ["https://proxy", "http://", "a b"] {
            assert_eq!(select_proxy(&Uri::from_static("https://api.example.com"), proxy, ""), Err(InvalidProxy));
            assert_eq!(select_proxy(&Uri::from_static("https://127.0.0.1:6443"), proxy, ""), Ok(None));
        }
    }
}
