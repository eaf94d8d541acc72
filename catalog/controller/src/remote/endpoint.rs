//! The address and credentials of a PediaCluster. These types can hold only data, so no file is opened and no program is run.

use std::collections::HashMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use common_apiserver::proxy::Target;
use common_runtime::pem;
use common_text::encoding;
use http::Uri;
use kube::config::AuthInfo;

use super::EndpointError;
use super::socket::Socket;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const URL_BYTES_MAX: usize = 2_048;

/// An API server with its credentials.
#[derive(Clone, PartialEq)]
pub struct Endpoint {
    url: String,
    pub(super) credentials: Credentials,
    /// The route through the hub, which replaces the credentials.
    pub(super) socket: Option<Socket>,
}

/// Inline credentials and TLS settings. Certificates and keys are PEM.
#[derive(Clone, Default, PartialEq)]
pub struct Credentials {
    /// The CAs that verify the server. `None` selects the system's.
    pub ca: Option<Vec<u8>>,
    pub server_name: Option<String>,
    pub token: Option<Vec<u8>>,
    pub cert: Option<Vec<u8>>,
    pub key: Option<Vec<u8>>,
    pub username: Option<String>,
    pub password: Option<String>,
    pub impersonation: Impersonation,
}

/// The user to impersonate, with the keys of a kubeconfig.
#[derive(Clone, Default, PartialEq, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Impersonation {
    r#as: Option<String>,
    as_uid: Option<String>,
    as_groups: Option<Vec<String>>,
    as_user_extra: Option<HashMap<String, Vec<String>>>,
}

impl Credentials {
    /// Whether there is a token, or a certificate with its key.
    pub fn has_user(&self) -> bool {
        self.token.is_some() || self.cert.is_some() && self.key.is_some()
    }
}

impl Endpoint {
    /// Validates the URL and the credentials. Errors quote neither.
    pub fn new(url: &str, credentials: Credentials) -> Result<Endpoint, EndpointError> {
        let url = if url.contains("://") { url.trim().to_owned() } else { format!("https://{}", url.trim()) };
        let is_plain = url.len() <= URL_BYTES_MAX && !url.contains(['@', '?', '#']);
        let parsed = url.parse::<Uri>().ok().filter(|uri| is_plain && uri.host().is_some_and(|host| !host.is_empty()));
        match parsed.as_ref().map(Uri::scheme_str) {
            Some(Some("https")) => {}
            // Plain HTTP would expose the credentials, and would let a PediaCluster send requests to any local service.
            Some(_) => return Err(EndpointError::NotHttps),
            None => return Err(EndpointError::UrlNotPlain),
        }
        let endpoint = Endpoint { url: url.trim_end_matches('/').to_owned(), credentials, socket: None };
        endpoint.config()?;
        Ok(endpoint)
    }

    /// A child cluster behind the hub's proxy. The hub verifies its certificate.
    pub fn through_hub(path: &str, credentials: Credentials) -> Result<Endpoint, EndpointError> {
        let token = credentials.token.ok_or(EndpointError::HubNeedsToken)?;
        Ok(Endpoint {
            url: path.to_owned(),
            credentials: Credentials::default(),
            socket: Some(Socket::new(path, &token)?),
        })
    }

    /// The URL, or the path of a cluster behind the hub. It contains no credentials.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Whether the cluster is reached through the hub's proxy.
    pub fn is_behind_hub(&self) -> bool {
        self.socket.is_some()
    }

    /// The server as the target of forwarded requests, without the credentials.
    pub fn target(&self) -> Result<Target, EndpointError> {
        let target = Target::parse(&self.url)
            .and_then(|target| target.with_server_name(self.credentials.server_name.as_deref()));
        let mut target = target.ok_or(EndpointError::InvalidTarget)?;
        target.authorities = self.config()?.root_cert;
        Ok(target)
    }

    /// Builds a client that uses no proxy, follows no redirect and accepts no compression.
    pub(super) fn client(&self) -> Result<kube::Client, EndpointError> {
        common_kube::client_from_config(self.config()?).map_err(|error| EndpointError::Client(Box::new(error)))
    }

    fn config(&self) -> Result<kube::Config, EndpointError> {
        let Credentials { ca, server_name, token, cert, key, username, password, impersonation } =
            self.credentials.clone();
        let authorities = |ca: Vec<u8>| match pem::text(&ca).and_then(|text| pem::certificates(&text)) {
            Ok(found) => Ok(found.iter().map(|certificate| certificate.to_vec()).collect()),
            Err(error) => Err(EndpointError::InvalidCa(error)),
        };
        let token = token.as_deref().map(encoding::decode).transpose().map_err(|_| EndpointError::TokenNotAscii)?;
        let token = token.map(|token| token.trim().to_owned());
        if token.as_ref().is_some_and(|token| !token.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(EndpointError::TokenNotAscii);
        }
        if cert.is_some() != key.is_some() {
            return Err(EndpointError::IncompleteKeyPair);
        }
        let mut config = kube::Config::new(self.url.parse().map_err(|_| EndpointError::InvalidUrl)?);
        config.root_cert = ca.map(authorities).transpose()?;
        config.tls_server_name = server_name;
        config.connect_timeout = Some(CONNECT_TIMEOUT);
        config.disable_compression = true;
        // The client reports data that is not text.
        let inline = |data: Vec<u8>| STANDARD.encode(pem::text(&data).map_or(data, String::into_bytes));
        config.auth_info = AuthInfo {
            token: token.map(Into::into),
            client_certificate_data: cert.map(inline),
            client_key_data: key.map(|key| inline(key).into()),
            username,
            password: password.map(Into::into),
            impersonate: impersonation.r#as,
            impersonate_uid: impersonation.as_uid,
            impersonate_groups: impersonation.as_groups,
            impersonate_user_extra: impersonation.as_user_extra,
            ..AuthInfo::default()
        };
        Ok(config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_https_urls_are_accepted() {
        let url = |text| Endpoint::new(text, Credentials::default()).map(|endpoint| endpoint.url);
        assert_eq!(url("[::1]:6443").unwrap(), "https://[::1]:6443");
        assert_eq!(url("https://a.example/k8s/clusters/c1/").unwrap(), "https://a.example/k8s/clusters/c1");
        for text in
            ["http://a.example", "unix:///a.sock", "https://u:s3cr3t@a", "https://a/?b", "https://a/#", "", "a b"]
        {
            assert!(!url(text).unwrap_err().to_string().contains("s3cr3t"), "{text}");
        }
    }

    #[test]
    fn invalid_credentials_are_rejected_without_leaking_them_in_error() {
        let data = Some(b"s3cr3t\r\nHost: a".to_vec());
        for credentials in [
            Credentials { token: data.clone(), ..Credentials::default() },
            Credentials { ca: data.clone(), ..Credentials::default() },
            Credentials { key: data.clone(), ..Credentials::default() },
        ] {
            assert!(!Endpoint::new("a", credentials).err().unwrap().to_string().contains("s3cr3t"));
        }
    }
}
