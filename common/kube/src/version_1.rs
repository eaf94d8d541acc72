//! A client with an X.509 version 1 certificate, which kubectl accepts and kube's own TLS setup refuses.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use common_runtime::pem;
use hyper_rustls::{FixedServerNameResolver, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use kube::Config;
use kube::client::{Body, ConfigExt};
use rustls::pki_types::ServerName;
use secrecy::ExposeSecret;

use crate::error::ClientError;

/// The HTTP client below kube's layers.
pub(crate) type Transport = hyper_util::client::legacy::Client<hyper_rustls::HttpsConnector<HttpConnector>, Body>;

/// Checks the inline client certificate and key. Returns a transport if the certificate is version 1.
pub(crate) fn transport(config: &Config) -> Result<Option<Transport>, ClientError> {
    let user = &config.auth_info;
    let decode = |data: &str| STANDARD.decode(data.trim()).ok().and_then(|bytes| pem::text(&bytes).ok());
    let certificate = user.client_certificate_data.as_deref().and_then(decode);
    let key = user.client_key_data.as_ref().and_then(|key| decode(key.expose_secret()));
    let Some((certificate, key)) = certificate.zip(key) else { return Ok(None) };
    let chain =
        pem::certificates(&certificate).map_err(|source| ClientError::Pem("its client certificate".into(), source))?;
    let is_version_1 = pem::is_version_1(&chain[0]);
    let identity = pem::identity(chain, &key).map_err(|source| ClientError::Pem("its client key".into(), source))?;
    if !is_version_1 {
        return Ok(None);
    }
    if config.proxy_url.is_some() {
        return Err(ClientError::Version1WithProxy);
    }
    // This fails only if a crypto provider is already installed.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let mut anonymous = config.clone();
    anonymous.auth_info.client_certificate_data = None;
    anonymous.auth_info.client_key_data = None;
    let mut tls = anonymous.rustls_client_config().map_err(Box::new)?;
    tls.client_auth_cert_resolver = identity;
    let mut https = HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http();
    if let Some(name) = config.tls_server_name.clone().and_then(|name| ServerName::try_from(name).ok()) {
        https = https.with_server_name_resolver(FixedServerNameResolver::new(name));
    }
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_connect_timeout(config.connect_timeout);
    Ok(Some(
        hyper_util::client::legacy::Client::builder(TokioExecutor::new())
            .build(https.enable_http1().wrap_connector(tcp)),
    ))
}
