//! Refusals of tunnels and streams.

use etcd_sync_fleet_core::tunnel::{BURST, InvalidTarget, REQUESTS_PER_SECOND, Refusal};
use etcd_sync_fleet_tunnel::ConnectError;
use etcd_sync_fleet_tunnel::handshake::NotATunnel;
use http::StatusCode;

/// The reason why a tunnel or a stream is refused.
#[derive(Debug, thiserror::Error)]
pub enum TunnelError {
    /// The upgrade request is malformed.
    #[error(transparent)]
    Handshake(#[from] NotATunnel),
    /// The hub does not take the new tunnel.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The target is malformed.
    #[error("the target is invalid: {0}")]
    Target(#[from] InvalidTarget),
    /// The cluster with this ID has no tunnel to this replica.
    #[error("the cluster {0:?} has no tunnel; check that its agent runs with --feature-gates=SocketConnection=true")]
    NotConnected(String),
    /// The cluster receives too many requests.
    #[error("the cluster's limit of {REQUESTS_PER_SECOND} requests per second, in bursts of {BURST}, is exceeded")]
    RateLimited,
    /// The stream was not opened.
    #[error(transparent)]
    Connect(#[from] ConnectError),
}

impl TunnelError {
    /// The status of the response.
    pub fn status(&self) -> StatusCode {
        match self {
            TunnelError::Handshake(_) | TunnelError::Target(_) => StatusCode::BAD_REQUEST,
            TunnelError::Refused(Refusal::Occupied) => StatusCode::CONFLICT,
            TunnelError::Refused(Refusal::NotLeader) | TunnelError::NotConnected(_) => StatusCode::SERVICE_UNAVAILABLE,
            TunnelError::RateLimited => StatusCode::TOO_MANY_REQUESTS,
            TunnelError::Connect(error) => error.status(),
        }
    }

    /// The seconds for the `Retry-After` header.
    pub fn retry_after(&self) -> Option<u64> {
        matches!(self, TunnelError::RateLimited).then_some(1)
    }
}
