//! Refusals of tunnels and streams.

use etcd_sync_fleet_core::tunnel::{BURST_SECONDS, InvalidTarget, TunnelRefusal};
use etcd_sync_fleet_tunnel::ConnectError;
use etcd_sync_fleet_tunnel::handshake::NotATunnel;
use http::StatusCode;

/// The reason why a tunnel or a stream is refused.
#[derive(Debug, thiserror::Error)]
pub enum TunnelError {
    /// The upgrade request is malformed.
    #[error(transparent)]
    Handshake(#[from] NotATunnel),
    /// The hub rejected the new tunnel.
    #[error(transparent)]
    Refused(#[from] TunnelRefusal),
    /// The target is malformed.
    #[error("the target is invalid: {0}")]
    Target(#[from] InvalidTarget),
    /// The cluster with this ID has no tunnel to this replica.
    #[error("the cluster {0:?} has no tunnel; check that its agent runs with --feature-gates=SocketConnection=true")]
    NotConnected(String),
    /// The cluster receives more than this many requests per second.
    #[error("the cluster's limit of {0} requests per second, in bursts of {burst}, is exceeded", burst = .0 * BURST_SECONDS)]
    RateLimited(u32),
    /// The stream was not opened.
    #[error(transparent)]
    Connect(#[from] ConnectError),
}

impl TunnelError {
    /// The status of the response.
    pub fn status(&self) -> StatusCode {
        match self {
            TunnelError::Handshake(_) | TunnelError::Target(_) => StatusCode::BAD_REQUEST,
            TunnelError::Refused(TunnelRefusal::Occupied) => StatusCode::CONFLICT,
            TunnelError::Refused(TunnelRefusal::NotLeader) | TunnelError::NotConnected(_) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            TunnelError::RateLimited(_) => StatusCode::TOO_MANY_REQUESTS,
            TunnelError::Connect(error) => error.status(),
        }
    }
}
