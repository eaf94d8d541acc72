//! Failures of tunnels and of requests for streams.

use etcd_sync_fleet_core::tunnel::{
    DIAL_TIMEOUT, MESSAGE_BYTES_MAX, SILENCE_TIMEOUT, STREAMS_MAX, STREAMS_RESERVED, Target,
};
use http::StatusCode;
use tokio_tungstenite::tungstenite::error::{Error as WebSocketError, ProtocolError};

/// The reason why a tunnel has ended.
#[derive(Debug, thiserror::Error)]
pub enum Closed {
    /// The connection has ended.
    #[error("the connection was closed")]
    Ended,
    /// Pings were not answered.
    #[error("nothing was received for {SILENCE_TIMEOUT:?}")]
    Silent,
    /// A message exceeded the limit.
    #[error("a WebSocket message exceeded the limit of {} KiB", MESSAGE_BYTES_MAX >> 10)]
    MessageTooLarge,
    /// The peer sent a text message.
    #[error("a WebSocket message was not binary")]
    NotBinary,
    /// The connection broke, or a WebSocket frame was malformed.
    #[error("the WebSocket failed: {0}")]
    WebSocket(Box<WebSocketError>),
    /// An HTTP/2 frame was malformed.
    #[error("HTTP/2 failed: {0}")]
    Http2(#[from] h2::Error),
}

impl From<WebSocketError> for Closed {
    fn from(error: WebSocketError) -> Closed {
        match error {
            WebSocketError::Capacity(_) => Closed::MessageTooLarge,
            WebSocketError::Utf8(_) => Closed::NotBinary,
            WebSocketError::Protocol(ProtocolError::ResetWithoutClosingHandshake) => Closed::Ended,
            WebSocketError::Io(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Closed::Ended,
            error => Closed::WebSocket(Box::new(error)),
        }
    }
}

/// The reason why a stream was not opened.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The tunnel has no free stream.
    #[error(
        "the tunnel has reached its limit of {STREAMS_MAX} streams, of which the last {STREAMS_RESERVED} are reserved for \
         CONNECT; close some connections and try again"
    )]
    TooManyStreams,
    /// The target is not on the allowlist.
    #[error("the agent does not allow connections to {0}; add it to the agent's --tunnel-allow")]
    NotAllowed(Target),
    /// The agent's connection failed. The text is printable ASCII.
    #[error("the agent cannot connect to {0}: {1}")]
    Unreachable(Target, String),
    /// The agent's connection timed out.
    #[error("the agent did not connect to {0} within {DIAL_TIMEOUT:?}")]
    Timeout(Target),
    /// The tunnel ended before the response.
    #[error("the tunnel was closed; try again when the agent has reconnected")]
    Closed,
}

impl ConnectError {
    /// The status that a proxy responds with.
    pub fn status(&self) -> StatusCode {
        match self {
            ConnectError::TooManyStreams | ConnectError::Closed => StatusCode::SERVICE_UNAVAILABLE,
            ConnectError::NotAllowed(_) => StatusCode::FORBIDDEN,
            ConnectError::Unreachable(..) => StatusCode::BAD_GATEWAY,
            ConnectError::Timeout(_) => StatusCode::GATEWAY_TIMEOUT,
        }
    }
}
