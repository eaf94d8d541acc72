//! Carries a byte stream in WebSocket messages, and detects a dead peer.
//!
//! The pings are WebSocket pings. h2 stops reading while it cannot write a ping of its own, which would deadlock two ends that are
//! both sending at full speed.

use bytes::Bytes;
use common_net::Io;
use etcd_sync_fleet_core::tunnel::{MESSAGE_BYTES_MAX, PING_INTERVAL, PROBE_TIMEOUT, SILENCE_TIMEOUT};
use futures_util::{Sink, SinkExt, Stream, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::Notify;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use crate::error::Closed;

/// The read buffer size. Kept small, because idle tunnels allocate it too.
const READ_BUFFER_BYTES: usize = 16 << 10;

/// Checks on demand whether the peer is alive.
#[derive(Debug, Default)]
pub(crate) struct Probe {
    requested: Notify,
    received: Notify,
}

impl Probe {
    /// Sends a ping. Any message counts as the answer, because the pong may be queued behind data.
    pub(crate) async fn peer_responds(&self) -> bool {
        let received = self.received.notified();
        self.requested.notify_one();
        timeout(PROBE_TIMEOUT, received).await.is_ok()
    }
}

/// A pipe with one end for HTTP/2 and one for [`relay_websocket`].
pub(crate) fn pipe() -> (DuplexStream, DuplexStream) {
    tokio::io::duplex(2 * MESSAGE_BYTES_MAX)
}

/// Copies between an upgraded connection and a pipe until one of them ends.
pub(crate) async fn relay_websocket(io: impl Io, role: Role, pipe: DuplexStream, probe: &Probe) -> Result<(), Closed> {
    let config = WebSocketConfig::default()
        .max_message_size(Some(MESSAGE_BYTES_MAX))
        .max_frame_size(Some(MESSAGE_BYTES_MAX))
        .read_buffer_size(READ_BUFFER_BYTES)
        .write_buffer_size(0)
        .max_write_buffer_size(4 * MESSAGE_BYTES_MAX);
    let (sink, messages) = WebSocketStream::from_raw_socket(io, role, Some(config)).await.split();
    let (outgoing, incoming) = tokio::io::split(pipe);
    tokio::select! {
        ended = receive(messages, incoming, probe) => ended,
        ended = send(sink, outgoing, probe) => ended,
    }
}

async fn receive(
    mut messages: impl Stream<Item = Result<Message, Error>> + Unpin,
    mut pipe: WriteHalf<DuplexStream>,
    probe: &Probe,
) -> Result<(), Closed> {
    loop {
        let next = async {
            match messages.next().await.ok_or(Closed::Ended)?? {
                Message::Binary(data) => pipe.write_all(&data).await.map_err(|_| Closed::Ended),
                Message::Ping(_) | Message::Pong(_) => Ok(()),
                Message::Close(_) => Err(Closed::Ended),
                Message::Text(_) | Message::Frame(_) => Err(Closed::NotBinary),
            }
        };
        timeout(SILENCE_TIMEOUT, next).await.map_err(|_| Closed::Silent)??;
        probe.received.notify_waiters();
    }
}

async fn send(
    mut sink: impl Sink<Message, Error = Error> + Unpin,
    mut pipe: ReadHalf<DuplexStream>,
    probe: &Probe,
) -> Result<(), Closed> {
    let mut pings = interval(PING_INTERVAL);
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let mut data = Vec::with_capacity(MESSAGE_BYTES_MAX);
        let mut limited = (&mut pipe).take(MESSAGE_BYTES_MAX as u64);
        let message = tokio::select! {
            read = limited.read_buf(&mut data) => match read {
                Ok(1..) => Message::Binary(data.into()),
                _ => return Ok(()),
            },
            _ = pings.tick() => Message::Ping(Bytes::new()),
            () = probe.requested.notified() => Message::Ping(Bytes::new()),
        };
        sink.send(message).await?;
    }
}
