//! Reads a response within the limits of its cluster.

use std::time::Duration;

use bytes::{Buf, Bytes};
use http_body_util::BodyExt;
use kube::client::Body;
use tokio::time::timeout;

use super::error::Error;
use super::quota::{BUFFERED_BYTES_MAX, Quota, Reservation};
use super::split::{Layout, Piece, Splitter};

/// The size limit of one object. It is above the decoder's, so that an oversized object normally becomes a flagged row.
const OBJECT_BYTES_MAX: usize = 8 << 20;
/// The size limit of a discovery or version document.
const DOCUMENT_BYTES_MAX: usize = 1 << 20;
/// Each object counts as this many more bytes in the rate limit, which also limits the rate of small objects.
const OBJECT_COST: usize = 1 << 10;

/// The body of a successful response.
pub struct Response<'a> {
    body: Body,
    quota: &'a Quota,
    /// The longest wait for the next bytes.
    idle_timeout: Duration,
    /// The permitted multiple of the quota's rate.
    speed: f64,
}

/// The pieces of a list or a watch.
pub struct Pieces<'a> {
    response: Response<'a>,
    splitter: Splitter,
    chunk: Bytes,
    reservation: Reservation<'a>,
}

impl<'a> Response<'a> {
    pub fn new(body: Body, quota: &'a Quota, idle_timeout: Duration) -> Response<'a> {
        Response { body, quota, idle_timeout, speed: 1.0 }
    }

    /// Reads at a multiple of the quota's rate.
    pub fn at_speed(self, speed: f64) -> Response<'a> {
        Response { speed, ..self }
    }

    /// Reads a small body as a whole.
    pub async fn bytes(mut self) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            if bytes.len() + chunk.len() > DOCUMENT_BYTES_MAX {
                return Err(too_large("a discovery document exceeds", DOCUMENT_BYTES_MAX));
            }
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }

    pub fn split(self, layout: Layout) -> Pieces<'a> {
        Pieces {
            reservation: self.quota.reserve(),
            response: self,
            splitter: Splitter::new(layout),
            chunk: Bytes::new(),
        }
    }

    fn throttle(&self, bytes: usize) -> impl Future<Output = ()> + use<'a> {
        self.quota.throttle((bytes as f64 / self.speed) as usize)
    }

    async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        let timeout_error =
            |_| Error::Unreachable(format!("the response stalled for {}s", self.idle_timeout.as_secs()));
        let Some(frame) = timeout(self.idle_timeout, self.body.frame()).await.map_err(timeout_error)? else {
            return Ok(None);
        };
        let chunk = frame.map_err(|error| Error::transport(&error))?.into_data().unwrap_or_default();
        self.throttle(chunk.len().max(OBJECT_COST)).await;
        Ok(Some(chunk))
    }
}

impl Pieces<'_> {
    /// The next piece; `None` at the end of the response. `kept` is the size of an earlier piece that the caller still holds.
    /// Both count as buffered until the next call.
    pub async fn next(&mut self, kept: usize) -> Result<Option<Piece>, Error> {
        loop {
            let (used, piece) = self.splitter.push(&self.chunk).map_err(|_| Error::malformed())?;
            self.chunk.advance(used);
            let size = piece.as_ref().map_or(0, |(Piece::Object(bytes) | Piece::Envelope(bytes))| bytes.len());
            let size = size + self.splitter.buffered() + kept;
            if size > OBJECT_BYTES_MAX {
                return Err(too_large("an object exceeds", OBJECT_BYTES_MAX));
            }
            if !self.reservation.resize(size) {
                return Err(too_large("the cluster's unfinished responses exceed", BUFFERED_BYTES_MAX));
            }
            if piece.is_some() {
                self.response.throttle(OBJECT_COST).await;
                return Ok(piece);
            }
            // An empty chunk would still keep the connection's read buffer alive.
            self.chunk = Bytes::new();
            match self.response.chunk().await? {
                Some(chunk) => self.chunk = chunk,
                None if self.splitter.buffered() == 0 => return Ok(None),
                None => return Err(Error::malformed()),
            }
        }
    }
}

fn too_large(subject: &str, limit: usize) -> Error {
    Error::Response(format!("{subject} the limit of {} MiB", limit >> 20))
}
