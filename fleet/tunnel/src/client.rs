//! The hub's end of a tunnel.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common_net::Io;
use etcd_sync_fleet_core::tunnel::{DIAL_TIMEOUT, STREAMS_MAX, STREAMS_RESERVED, Target};
use h2::client::SendRequest;
use http::{Request, StatusCode};
use tokio::io::DuplexStream;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::protocol::Role;

use crate::buffers::Buffers;
use crate::error::{Closed, ConnectError};
use crate::http2::{self, REASON, REASON_BYTES_MAX};
use crate::stream::Stream;
use crate::websocket::{Probe, pipe, relay_websocket};

/// The longest wait for an agent that answers pings but no requests.
const RESPONSE_TIMEOUT: Duration = DIAL_TIMEOUT.saturating_mul(2);

/// Opens streams in one tunnel.
#[derive(Clone)]
pub struct Client {
    requests: SendRequest<Bytes>,
    slots: Arc<Semaphore>,
    probe: Arc<Probe>,
    buffers: Arc<Buffers>,
    tunnel: u64,
}

/// The transport of a [`Client`]. Requests wait until it [runs](Connection::run), and fail once it is dropped.
pub struct Connection {
    http2: h2::client::Connection<DuplexStream>,
    pipe: DuplexStream,
    probe: Arc<Probe>,
}

impl Client {
    /// Prepares a tunnel without waiting for the agent.
    pub async fn new(buffers: &Arc<Buffers>) -> Result<(Client, Connection), Closed> {
        let (inner, pipe) = pipe();
        let (requests, http2) = http2::client().handshake(inner).await?;
        let slots = Arc::new(Semaphore::new(STREAMS_MAX));
        let probe = Arc::default();
        let connection = Connection { http2, pipe, probe: Arc::clone(&probe) };
        Ok((Client { requests, slots, probe, buffers: Arc::clone(buffers), tunnel: buffers.next_tunnel() }, connection))
    }

    /// Asks the agent to connect to a target.
    pub async fn connect(&self, target: &Target) -> Result<Stream, ConnectError> {
        self.open(target, 0).await
    }

    /// Like [`connect`](Client::connect), but leaves the reserved streams free.
    pub async fn connect_unreserved(&self, target: &Target) -> Result<Stream, ConnectError> {
        self.open(target, STREAMS_RESERVED).await
    }

    /// Whether the agent answers a ping in time.
    pub async fn answers_ping(&self) -> bool {
        self.probe.peer_responds().await
    }

    async fn open(&self, target: &Target, reserved: usize) -> Result<Stream, ConnectError> {
        let slot = Arc::clone(&self.slots).try_acquire_owned().map_err(|_| ConnectError::TooManyStreams)?;
        if self.slots.available_permits() < reserved {
            return Err(ConnectError::TooManyStreams);
        }
        let request = Request::connect(target.to_string()).body(()).expect("a target is a valid authority");
        let exchange = async {
            let (response, send) = self.requests.clone().ready().await?.send_request(request, false)?;
            Ok::<_, h2::Error>((response.await?, send))
        };
        let exchange_result =
            timeout(RESPONSE_TIMEOUT, exchange).await.map_err(|_| ConnectError::Timeout(target.clone()))?;
        let (response, send) = exchange_result.map_err(|_| ConnectError::Closed)?;
        match response.status() {
            StatusCode::OK => {
                Ok(Stream::new(self.buffers.add(self.tunnel, send, response.into_body()), &self.buffers, Some(slot)))
            }
            StatusCode::FORBIDDEN => Err(ConnectError::NotAllowed(target.clone())),
            StatusCode::GATEWAY_TIMEOUT => Err(ConnectError::Timeout(target.clone())),
            status => {
                let reason = response.headers().get(REASON).map_or(status.as_str().as_bytes(), |text| text.as_bytes());
                let reason = reason.escape_ascii().take(REASON_BYTES_MAX).map(char::from).collect();
                Err(ConnectError::Unreachable(target.clone(), reason))
            }
        }
    }
}

impl Connection {
    /// Runs the tunnel over an upgraded connection until it ends.
    pub async fn run(self, io: impl Io) -> Closed {
        let ended = tokio::select! {
            ended = self.http2 => ended.map_err(Closed::from),
            ended = relay_websocket(io, Role::Server, self.pipe, &self.probe) => ended,
        };
        ended.err().unwrap_or(Closed::Ended)
    }
}
