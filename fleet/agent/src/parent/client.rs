//! Clients of the parent's API server, and the kinds of failure that the agent distinguishes.

use std::time::Duration;

use common_text::causes;
use kube::{Client, Config};
use tokio::time::timeout;

use super::proxy;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for requests to the parent. Kept short so that a dead site does not delay failover.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a registration or heartbeat failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The agent's own settings cannot be read or used.
    #[error("{0}")]
    Settings(String),
    /// The parent did not respond, or reported an error of its own.
    #[error("the parent is unreachable: {0}; check its URL, the network, and HTTPS_PROXY or NO_PROXY")]
    Unreachable(String),
    /// The parent's certificate is not trusted.
    #[error(
        "TLS error: {0}. The parent's certificate must name the host of its URL, and --cluster-reg-ca-file or \
         --cluster-reg-ca-hash must list the CA of each of its sites"
    )]
    Tls(String),
    /// The API server or the hub rejected the request.
    #[error("{0}")]
    Refused(String),
    /// The hub or the operator must act first.
    #[error("{0}")]
    Waiting(String),
}

/// Creates a client with its own connections, which trusts only these CA certificates (DER).
pub fn client(url: &str, authorities: Vec<Vec<u8>>, token: &str) -> Result<Client, Failure> {
    let mut config = config(url)?;
    config.root_cert = Some(authorities);
    config.auth_info.token = Some(token.to_owned().into());
    build(config)
}

/// Creates a client that accepts any certificate, and therefore has no credentials.
pub fn unverified_client(url: &str) -> Result<Client, Failure> {
    let mut config = config(url)?;
    config.root_cert = Some(Vec::new());
    config.accept_invalid_certs = true;
    build(config)
}

fn config(url: &str) -> Result<Config, Failure> {
    let mut config =
        Config::new(url.parse().map_err(|error| Failure::Settings(format!("invalid parent URL: {error}")))?);
    config.proxy_url =
        proxy::from_environment(&config.cluster_url).map_err(|error| Failure::Settings(error.to_string()))?;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    Ok(config)
}

fn build(config: Config) -> Result<Client, Failure> {
    common_kube::low_latency_client(config)
        .map_err(|error| Failure::Refused(format!("cannot use the credentials for the parent: {}", causes(&error))))
}

/// Awaits a response with a timeout, and classifies any error. `what` names the action in the error message.
pub async fn call<T>(what: &str, response: impl Future<Output = kube::Result<T>>) -> Result<T, Failure> {
    let timeout_error = |_| Failure::Unreachable(format!("no response within {REQUEST_TIMEOUT:?}"));
    timeout(REQUEST_TIMEOUT, response).await.map_err(timeout_error)?.map_err(|error| match error {
        kube::Error::Api(status) => {
            let text = format!("{} ({})", status.message.trim(), status.code);
            match status.code {
                429 | 500.. => Failure::Unreachable(text),
                _ => Failure::Refused(format!("the parent refused to {what}: {text}")),
            }
        }
        other => {
            // The TLS error is inside several I/O errors, which do not expose it as a source.
            let text = causes(&other);
            match text.find("invalid peer certificate") {
                Some(start) => Failure::Tls(text[start..].to_owned()),
                None => Failure::Unreachable(text.trim_start_matches("ServiceError: ").to_owned()),
            }
        }
    })
}
