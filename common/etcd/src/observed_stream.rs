//! Counts the bytes that a connection receives, and records the TLS alert with which a server closed it.
//!
//! In TLS 1.3, a server rejects the client certificate only after the client has finished its handshake. The alert
//! arrives in place of the first response, and the waiting request sees only "cancelled".

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use common_net::tls_error;
use rustls::AlertDescription;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::timeouts::ReceivedBytes;
use crate::tls::CertificateFlaw;

#[derive(Default)]
pub(crate) struct ConnectionDetails {
    pub connect_attempted: AtomicBool,
    pub peer: OnceLock<SocketAddr>,
    /// Hash of the certificate files that the connection was made with.
    pub fingerprint: OnceLock<u64>,
    /// The TLS alert the server ended the connection with.
    pub alert: OnceLock<AlertDescription>,
    /// A defect for which the server may reject the client certificate.
    pub flaw: OnceLock<CertificateFlaw>,
    pub received: ReceivedBytes,
}

/// A stream that adds the received bytes and the first fatal alert to the details of its connection.
pub(crate) struct ObservedStream<S> {
    pub stream: S,
    pub details: Arc<ConnectionDetails>,
}

impl<S: AsyncRead + Unpin> ObservedStream<S> {
    /// Delays a write error until all incoming data is read. The server closes the connection right after its alert,
    /// and HTTP/2 stops reading after a failed write.
    fn drain_before_error<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        use io::ErrorKind::{BrokenPipe, ConnectionReset};
        if matches!(&written, Poll::Ready(Err(error)) if matches!(error.kind(), BrokenPipe | ConnectionReset)) {
            let mut bytes = [0; 4096];
            let mut rest = ReadBuf::new(&mut bytes);
            while ready!(Pin::new(&mut *self).poll_read(cx, &mut rest)).is_ok() && !rest.filled().is_empty() {
                rest.clear();
            }
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ObservedStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        self.details.received.add(buf.filled().len().saturating_sub(before));
        if let Poll::Ready(Err(error)) = &read
            && let Some(rustls::Error::AlertReceived(alert)) = tls_error::find(error)
        {
            let _ = self.details.alert.set(*alert);
        }
        read
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ObservedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.drain_before_error(cx, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let written = Pin::new(&mut self.stream).poll_flush(cx);
        self.drain_before_error(cx, written)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.drain_before_error(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    /// A connection that the server has closed, with its remaining read results in reverse order.
    struct Closed(Vec<Poll<io::Result<&'static [u8]>>>);

    impl AsyncRead for Closed {
        fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
            self.0.pop().unwrap_or(Poll::Ready(Ok(b""))).map_ok(|bytes| buf.put_slice(bytes))
        }
    }

    impl AsyncWrite for Closed {
        fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
            self.poll_flush(cx).map_ok(|()| buf.len())
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
            self.poll_flush(cx)
        }
    }

    fn write(stream: &mut ObservedStream<Closed>) -> Poll<Result<usize, io::ErrorKind>> {
        Pin::new(stream).poll_write(&mut Context::from_waker(Waker::noop()), b"request").map_err(|error| error.kind())
    }

    #[test]
    fn alert_is_recorded_even_if_a_write_fails_first() {
        let alert = rustls::Error::AlertReceived(AlertDescription::UnknownCA);
        let reads = vec![Poll::Ready(Err(io::Error::other(alert))), Poll::Ready(Ok(&b"settings"[..])), Poll::Pending];
        let mut stream = ObservedStream { stream: Closed(reads), details: Arc::default() };
        assert_eq!(write(&mut stream), Poll::Pending, "the runtime does not know yet that there is something to read");
        assert_eq!(write(&mut stream), Poll::Ready(Err(io::ErrorKind::BrokenPipe)));
        assert_eq!(stream.details.alert.get(), Some(&AlertDescription::UnknownCA));
        assert_eq!(stream.details.received.bytes(), 8);
    }

    #[test]
    fn write_to_a_closed_connection_fails_without_an_alert() {
        let mut stream = ObservedStream { stream: Closed(Vec::new()), details: Arc::default() };
        assert_eq!(write(&mut stream), Poll::Ready(Err(io::ErrorKind::BrokenPipe)));
        assert_eq!(stream.details.alert.get(), None);
    }
}
