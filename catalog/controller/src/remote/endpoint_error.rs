//! The reasons why the address or the credentials of a PediaCluster cannot be used.

use common_kube::ClientError;
use common_runtime::pem::PemError;
use common_text::causes;

use super::socket::{PREFIX, SUFFIX};

/// An unusable address or credential. No message quotes either.
#[derive(Debug, thiserror::Error)]
pub enum EndpointError {
    #[error("the API server's URL must start with https://")]
    NotHttps,
    #[error("the API server's URL must look like https://10.0.0.1:6443, without a user or a query")]
    UrlNotPlain,
    #[error("the API server's URL is invalid")]
    InvalidUrl,
    #[error("the CA data cannot be used: {}", causes(.0))]
    InvalidCa(PemError),
    #[error("the token has spaces or characters outside ASCII. Check its base64 encoding")]
    TokenNotAscii,
    #[error("a client certificate and its key must be set together")]
    IncompleteKeyPair,
    #[error("the credentials cannot be used: {}", causes(.0.as_ref()))]
    Client(Box<ClientError>),
    #[error("spec.apiserver must be a URL, or the path {PREFIX}<cluster ID>{SUFFIX}")]
    InvalidHubPath,
    #[error("a cluster behind the hub needs a token, not a client certificate")]
    HubNeedsToken,
    #[error("the token has control characters. Check its base64 encoding")]
    InvalidHubToken,
    #[error("the PediaCluster's URL or TLS server name is invalid")]
    InvalidTarget,
}
