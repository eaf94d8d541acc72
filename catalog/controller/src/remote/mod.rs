//! Reads an untrusted API server. Every wait, buffer and rate has a limit, which kube's own list and watch calls lack.

mod endpoint;
mod endpoint_error;
mod error;
mod kubeconfig;
mod objects;
mod quota;
mod response;
mod socket;
mod split;

use std::time::Duration;

use common_text::names::NameRule;
use http::Request;
use http::header::{ACCEPT, USER_AGENT};
use kube::client::Body;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

pub use self::endpoint::{Credentials, Endpoint};
pub use self::endpoint_error::EndpointError;
pub use self::error::Error;
pub use self::kubeconfig::parse as parse_kubeconfig;
pub use self::objects::{Event, List};
use self::quota::Quota;
use self::response::Response;
use self::socket::Socket;

/// Maximum wait for a response's header, and for the next bytes of a list.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(15);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Each request counts as this many bytes in the rate limit, which allows 128 requests per second.
const REQUEST_COST: usize = 64 << 10;

const JSON: &str = "application/json";
const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

/// A client of one PediaCluster.
pub struct Remote {
    client: kube::Client,
    socket: Option<Socket>,
    quota: Quota,
}

impl Remote {
    /// Builds the client. Nothing is sent yet. `local` is used only for a cluster behind the hub.
    pub fn new(endpoint: &Endpoint, local: &kube::Client) -> Result<Remote, EndpointError> {
        let client = if endpoint.socket.is_some() { local.clone() } else { endpoint.client()? };
        Ok(Remote { client, socket: endpoint.socket.clone(), quota: Quota::default() })
    }

    /// Reads a small document for a health check. The rate limit does not apply, so that a busy feed does not make its cluster
    /// look unreachable.
    pub async fn probe(&self, path: &str) -> Result<Vec<u8>, Error> {
        let quota = Quota::default();
        with_timeout(PROBE_TIMEOUT, async {
            Response::new(self.send(path, JSON).await?, &quota, PROBE_TIMEOUT).bytes().await
        })
        .await
    }

    /// Reads a discovery document.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        self.document(path, JSON).await
    }

    /// Reads the table of a list with at most one row.
    pub async fn table<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        self.document(&format!("{path}?limit=1&includeObject=None"), TABLE).await
    }

    async fn document<T: DeserializeOwned>(&self, target: &str, accept: &'static str) -> Result<T, Error> {
        let read = async { self.open(target, accept, DISCOVERY_TIMEOUT).await?.bytes().await };
        let bytes = with_timeout(DISCOVERY_TIMEOUT, read).await?;
        serde_json::from_slice(&bytes).map_err(|_| Error::malformed())
    }

    async fn open(&self, target: &str, accept: &'static str, idle_timeout: Duration) -> Result<Response<'_>, Error> {
        self.throttle_request().await;
        self.open_now(target, accept, idle_timeout).await
    }

    async fn throttle_request(&self) {
        self.quota.throttle(REQUEST_COST).await;
    }

    async fn open_now(
        &self,
        target: &str,
        accept: &'static str,
        idle_timeout: Duration,
    ) -> Result<Response<'_>, Error> {
        Ok(Response::new(with_timeout(REQUEST_TIMEOUT, self.send(target, accept)).await?, &self.quota, idle_timeout))
    }

    async fn send(&self, target: &str, accept: &'static str) -> Result<Body, Error> {
        let request = match &self.socket {
            Some(socket) => socket.get(target).ok_or_else(Error::malformed)?,
            None => Request::get(target),
        };
        let request = request.header(ACCEPT, accept).header(USER_AGENT, "etcd-sync-catalog");
        let request = request.body(Body::empty()).map_err(|_| Error::malformed())?;
        let response = self.client.send(request).await.map_err(|error| Error::transport(&error))?;
        match response.status().as_u16() {
            200 => Ok(response.into_body()),
            status => Err(Error::Status(status)),
        }
    }
}

/// Whether a text is a DNS name, and so is safe as a segment of a URL or of a key.
pub fn is_name(text: &str) -> bool {
    NameRule::lower_case("-.").max_len(253).alphanumeric_start().matches(text)
}

async fn with_timeout<T>(limit: Duration, request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let timeout_error = |_| Error::Unreachable(format!("the API server did not answer within {}s", limit.as_secs()));
    timeout(limit, request).await.map_err(timeout_error)?
}
