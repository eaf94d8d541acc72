//! The state of one stream, which its user, its receiving task and the watchdog share.
//!
//! Received data is copied out of h2 at once. In h2, each small frame would keep a whole read buffer allocated, and
//! many small frames for one stalled reader would close the tunnel. Flow-control capacity is still released only when
//! the user reads.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, Bytes, BytesMut};
use etcd_sync_fleet_core::tunnel::Unread;
use h2::{Reason, RecvStream, SendStream};
use tokio::io::ReadBuf;
use tokio::time::Instant;

use crate::http2::SEND_BUFFER_BYTES;

const CHUNK_BYTES: usize = 16 << 10;

/// Both directions of a stream, with its unread data.
pub(crate) struct Channel {
    tunnel: u64,
    send: SendStream<Bytes>,
    receive: RecvStream,
    chunks: VecDeque<BytesMut>,
    bytes: usize,
    /// Unread bytes of the whole process.
    total: Arc<AtomicUsize>,
    waiting_since: Instant,
    /// EOF or the error to return once all chunks are read. `None` while the stream is open.
    end: Option<Result<(), ResetReason>>,
    reader: Option<Waker>,
    is_shut_down: bool,
}

/// The cause of a reset. It is text because every read returns it, and the errors of h2 and of I/O are not `Clone`.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
struct ResetReason(String);

impl Channel {
    pub(crate) fn new(tunnel: u64, send: SendStream<Bytes>, receive: RecvStream, total: Arc<AtomicUsize>) -> Channel {
        let chunks = VecDeque::new();
        let waiting_since = Instant::now();
        Channel {
            tunnel,
            send,
            receive,
            chunks,
            bytes: 0,
            total,
            waiting_since,
            end: None,
            reader: None,
            is_shut_down: false,
        }
    }

    pub(crate) fn unread(&self) -> Unread {
        Unread { tunnel: self.tunnel, bytes: self.bytes, waiting: self.waiting_since.elapsed() }
    }

    /// Takes one frame from h2. Returns whether more may follow.
    pub(crate) fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        if self.end.is_none() {
            match ready!(self.receive.poll_data(cx)) {
                Some(Ok(data)) => self.push(&data),
                Some(Err(error)) => self.end = Some(Err(ResetReason(error.to_string()))),
                None => self.end = Some(Ok(())),
            }
            self.wake_reader();
        }
        Poll::Ready(self.end.is_none())
    }

    pub(crate) fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.bytes == 0 {
            self.reader = Some(cx.waker().clone());
            return self.end.clone().map_or(Poll::Pending, |end| Poll::Ready(end.map_err(reset_error)));
        }
        let room = buf.remaining();
        while let Some(chunk) = self.chunks.front_mut().filter(|_| buf.remaining() > 0) {
            let length = chunk.len().min(buf.remaining());
            buf.put_slice(&chunk[..length]);
            chunk.advance(length);
            if chunk.is_empty() {
                self.chunks.pop_front();
            }
        }
        self.release(room - buf.remaining());
        Poll::Ready(Ok(()))
    }

    pub(crate) fn poll_write(&mut self, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        if data.is_empty() {
            return Poll::Ready(Ok(0));
        }
        self.send.reserve_capacity(data.len().min(SEND_BUFFER_BYTES));
        while self.send.capacity() == 0 {
            ready!(self.send.poll_capacity(cx)).ok_or(io::ErrorKind::BrokenPipe)?.map_err(reset_error)?;
        }
        let length = self.send.capacity().min(data.len());
        Poll::Ready(
            self.send.send_data(Bytes::copy_from_slice(&data[..length]), false).map(|()| length).map_err(reset_error),
        )
    }

    /// Ends the sending direction only.
    pub(crate) fn shut_down(&mut self) -> io::Result<()> {
        if !self.is_shut_down {
            self.send.send_data(Bytes::new(), true).map_err(reset_error)?;
            self.is_shut_down = true;
        }
        Ok(())
    }

    /// Waits for a reset or the end of the tunnel. Only the task that reads and writes may call this, as it uses their wakers.
    pub(crate) fn poll_failure(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        self.reader = Some(cx.waker().clone());
        match &self.end {
            Some(Err(reason)) => Poll::Ready(reset_error(reason)),
            // Wait, because h2 may still deliver data that was sent before the reset.
            None => Poll::Pending,
            Some(Ok(())) => self.send.poll_reset(cx).map(|reset| reset.map_or_else(reset_error, reset_error)),
        }
    }

    /// Aborts both directions and discards the unread data.
    pub(crate) fn reset(&mut self, reason: impl ToString) {
        self.send.send_reset(Reason::CONNECT_ERROR);
        self.end = Some(Err(ResetReason(reason.to_string())));
        self.chunks.clear();
        self.release(self.bytes);
        self.wake_reader();
    }

    fn push(&mut self, mut data: &[u8]) {
        if self.bytes == 0 {
            self.waiting_since = Instant::now();
        }
        self.bytes += data.len();
        self.total.fetch_add(data.len(), Ordering::Relaxed);
        while !data.is_empty() {
            match self.chunks.back_mut().filter(|last| last.len() < last.capacity()) {
                Some(last) => {
                    let (head, rest) = data.split_at(data.len().min(last.capacity() - last.len()));
                    last.extend_from_slice(head);
                    data = rest;
                }
                None => self.chunks.push_back(BytesMut::with_capacity(CHUNK_BYTES)),
            }
        }
    }

    fn release(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.total.fetch_sub(bytes, Ordering::Relaxed);
        self.waiting_since = Instant::now();
        // This fails only if h2 has already returned the credit of a closed stream.
        let _ = self.receive.flow_control().release_capacity(bytes);
    }

    fn wake_reader(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        self.release(self.bytes);
    }
}

fn reset_error(reason: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionReset, format!("the tunnel's stream was reset: {}", reason.to_string()))
}
