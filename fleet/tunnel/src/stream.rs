//! One TCP connection inside a tunnel.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use common_net::Io;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf, copy_bidirectional_with_sizes};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::buffers::{Buffers, lock};
use crate::channel::Channel;
use crate::http2::SEND_BUFFER_BYTES;

/// The time to deliver data that precedes a reset, such as a TLS alert or an HTTP error.
const RESET_DELAY: Duration = Duration::from_millis(100);

/// A byte stream through a tunnel. A shutdown closes the sending direction, and dropping an unfinished stream resets it.
pub struct Stream {
    channel: Arc<Mutex<Channel>>,
    receiver: JoinHandle<()>,
    /// Keeps the watchdog running while the stream has data.
    _buffers: Arc<Buffers>,
    _slot: Option<OwnedSemaphorePermit>,
}

impl Stream {
    /// Copies in both directions until both have ended.
    ///
    /// # Errors
    /// Either side failed. The stream is reset, and the caller should abort `local`.
    pub async fn relay(mut self, local: &mut impl Io) -> io::Result<()> {
        let channel = Arc::clone(&self.channel);
        // Watch for a reset separately, because the copy does not notice one while it waits for the local side.
        let failure = async {
            let error = poll_fn(|cx| lock(&channel).poll_failure(cx)).await;
            sleep(RESET_DELAY).await;
            error
        };
        let copy_result = tokio::select! {
            biased;
            copied = copy_bidirectional_with_sizes(&mut self, local, SEND_BUFFER_BYTES, SEND_BUFFER_BYTES) => copied,
            error = failure => Err(error),
        };
        let Err(error) = copy_result else { return Ok(()) };
        sleep(RESET_DELAY).await;
        lock(&channel).reset(&error);
        Err(error)
    }

    pub(crate) fn new(
        channel: Arc<Mutex<Channel>>,
        buffers: &Arc<Buffers>,
        slot: Option<OwnedSemaphorePermit>,
    ) -> Stream {
        let receiver = tokio::spawn(receive(Arc::clone(&channel), Arc::clone(buffers)));
        Stream { channel, receiver, _buffers: Arc::clone(buffers), _slot: slot }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.receiver.abort();
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        lock(&self.channel).poll_read(cx, buf)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        lock(&self.channel).poll_write(cx, buf)
    }

    /// Does nothing, because the tunnel's task sends queued data.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(lock(&self.channel).shut_down())
    }
}

async fn receive(channel: Arc<Mutex<Channel>>, buffers: Arc<Buffers>) {
    while poll_fn(|cx| lock(&channel).poll_receive(cx)).await {
        buffers.on_received();
    }
}
