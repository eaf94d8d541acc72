//! Builds clients that wait and try again when an API server asks for it.

use std::time::Duration;

use common_net::Proxy;
use http::header::RETRY_AFTER;
use http::{Request, Response, StatusCode};
use hyper_rustls::HttpsConnectorBuilder;
use hyper_util::client::legacy::Client as Transport;
use hyper_util::client::legacy::connect::Connect;
use hyper_util::rt::TokioExecutor;
use kube::client::{Body, ClientBuilder, ConfigExt};
use kube::{Client, Config};
use rustls::ClientConfig;
use tokio::time::{Sleep, sleep};
use tower::buffer::BufferLayer;
use tower::retry::{Policy, RetryLayer};
use tower::{BoxError, ServiceBuilder};

use crate::connector::Connector;
use crate::credentials::check_token;
use crate::error::ClientError;
use crate::version_1;

/// Maximum retries, as in client-go.
const RETRIES_MAX: u32 = 10;

/// Longest single wait, whatever the server asks for.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Maximum queued requests.
const QUEUE: usize = 1_024;

/// Builds the client. kube's own retries are off: they also wait minutes for a server that is only unavailable.
pub fn client(mut config: Config) -> Result<Client, ClientError> {
    common_runtime::random::seed();
    check_token(&config.auth_info)?;
    config.default_retry = false;
    let retry = RetryLayer::new(RetryAfter { retries: 0 });
    let Some(transport) = version_1::transport(&config)? else {
        let builder = ClientBuilder::try_from(config).map_err(Box::new)?;
        return Ok(builder.with_layer(&BufferLayer::new(QUEUE)).with_layer(&retry).build());
    };
    with_transport(config, transport)
}

/// Builds a client whose connections send small writes at once, as a tunnel needs. With a `proxy_url`, this is an ordinary
/// client.
pub fn low_latency_client(config: Config) -> Result<Client, ClientError> {
    if config.proxy_url.is_some() { client(config) } else { with_connector(config, None) }
}

pub(crate) fn with_connector(config: Config, proxy: Option<Proxy>) -> Result<Client, ClientError> {
    common_runtime::random::seed();
    check_token(&config.auth_info)?;
    // This fails only if a crypto provider is already installed.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let connector = Connector { proxy, timeout: config.connect_timeout.unwrap_or(Duration::MAX) };
    let https = config.rustls_https_connector_with_connector(connector).map_err(Box::new)?;
    with_transport(config, Transport::builder(TokioExecutor::new()).build(https))
}

pub(crate) fn with_tls(config: Config, proxy: Option<Proxy>, tls: ClientConfig) -> Result<Client, ClientError> {
    check_token(&config.auth_info)?;
    let connector = Connector { proxy, timeout: config.connect_timeout.unwrap_or(Duration::MAX) };
    let https = HttpsConnectorBuilder::new().with_tls_config(tls).https_only().enable_http1().wrap_connector(connector);
    with_transport(config, Transport::builder(TokioExecutor::new()).build(https))
}

fn with_transport<C>(config: Config, transport: Transport<C, Body>) -> Result<Client, ClientError>
where
    C: Connect + Clone + Send + Sync + 'static,
{
    let service = ServiceBuilder::new()
        .layer(RetryLayer::new(RetryAfter { retries: 0 }))
        .layer(BufferLayer::new(QUEUE))
        .layer(config.base_uri_layer())
        .option_layer(config.auth_layer().map_err(Box::new)?)
        .layer(config.extra_headers_layer().map_err(Box::new)?)
        .map_err(BoxError::from)
        .service(transport);
    Ok(Client::new(service, config.default_namespace))
}

/// Retries a request that was answered with 429 and `Retry-After`. The server has not executed it.
#[derive(Clone, Debug)]
struct RetryAfter {
    retries: u32,
}

impl<B> Policy<Request<Body>, Response<B>, BoxError> for RetryAfter {
    type Future = Sleep;

    fn retry(&mut self, _: &mut Request<Body>, result: &mut Result<Response<B>, BoxError>) -> Option<Sleep> {
        let response = result.as_ref().ok().filter(|response| response.status() == StatusCode::TOO_MANY_REQUESTS)?;
        let seconds = response.headers().get(RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
        self.retries += 1;
        (self.retries <= RETRIES_MAX).then(|| sleep(Duration::from_secs(seconds).min(WAIT_MAX)))
    }

    fn clone_request(&mut self, request: &Request<Body>) -> Option<Request<Body>> {
        Policy::<_, Response<B>, BoxError>::clone_request(&mut kube::client::retry::RetryPolicy::default(), request)
    }
}
