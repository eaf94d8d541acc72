//! `RangeStream` of etcd 3.7: a range in chunks at one revision, without a round trip or a count for each page.

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use common_etcd_core::kv::Revision;
use common_etcd_core::pager::StreamId;
use common_etcd_core::request::{Page, ReadRange};
use common_runtime::lock;
use tokio::time::{Instant, timeout};
use tonic::{Status, Streaming};

use crate::cluster::Etcd;
use crate::connection::{Connection, Method};
use crate::convert::{key_and_range_end, key_value};
use crate::error::Error;
use crate::fault::Fault;
use crate::pool::Member;
use crate::proto::{RangeRequest, RangeResponse, RangeStreamResponse};
use crate::read::RANGE;

/// The `RangeStream` RPC. Its chunks can reach twice etcd's `--max-request-bytes` (default 1.5 MiB).
const RANGE_STREAM: Method = Method { response_bytes_max: 4 << 20, ..RANGE };

/// Timeout for one chunk. Slower links fall back to pages, whose size adapts.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(4);

/// The open streams of one pager. Clones share them, and dropping the last clone cancels them.
#[derive(Clone, Default)]
pub struct RangeStreams {
    /// The streams by the end key of their range. Any read with the same end key removes the entry, which cancels the
    /// stream unless the read continues it.
    open: Arc<Mutex<HashMap<Bytes, (StreamId, Cursor)>>>,
}

impl RangeStreams {
    /// Returns the next chunk of a stream, which starts where `request` does. A request for revision 0 survives a compaction: the stream
    /// continues at the newest revision. The page's revision is the one that it was read at.
    ///
    /// Returns `None` without an `id`, after any other failure, and if a new stream would start before the revision `seen`, as on a
    /// restored cluster. Send `request` as an ordinary read then, which tries other members and shows the cause.
    pub async fn next(&self, etcd: &Etcd, id: Option<StreamId>, request: &ReadRange, seen: Revision) -> Option<Page> {
        let open = lock(&self.open).remove(&request.range.end);
        let id = id?;
        let open = open
            .filter(|(open, cursor)| *open == id && cursor.compresses == etcd.inner.dialer.compression.compresses());
        let chunk = async {
            if let Some((_, mut cursor)) = open {
                match cursor.next(etcd).await {
                    Err(Error::Compacted { .. }) if request.revision == 0 => {}
                    page => return Ok::<_, Error>((page?, cursor)),
                }
            }
            let mut cursor = Cursor::open(etcd, request).await?;
            if cursor.revision < seen {
                return Err(Error::FutureRevision { labels: etcd.labels() });
            }
            Ok((cursor.next(etcd).await?, cursor))
        };
        let cause = match timeout(CHUNK_TIMEOUT, Box::pin(chunk)).await {
            Ok(Ok((page, cursor))) => {
                if page.more {
                    lock(&self.open).insert(request.range.end.clone(), (id, cursor));
                }
                return Some(page);
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no chunk within {CHUNK_TIMEOUT:?}"),
        };
        tracing::debug!(cause, "a range stream ended early; continuing in pages");
        None
    }
}

impl Etcd {
    /// Whether the options allow `RangeStream`, and a member that has responded so far has it.
    pub fn has_range_stream(&self) -> bool {
        self.inner.options.range_stream && self.inner.has_range_stream.load(Ordering::Relaxed)
    }
}

/// One stream from one member.
struct Cursor {
    member: Arc<Member>,
    connection: Arc<Connection>,
    chunks: Streaming<RangeStreamResponse>,
    revision: Revision,
    compresses: bool,
}

impl Cursor {
    async fn open(etcd: &Etcd, request: &ReadRange) -> Result<Cursor, Error> {
        let inner = &etcd.inner;
        // Only the last chunk has a header, so the revision must be chosen first.
        let revision = if request.revision == 0 { etcd.identity().await?.revision } else { request.revision };
        let member = inner.pool.pick(&[]).ok_or(Error::NoEndpoints { labels: inner.labels() })?;
        let connection = inner.verified_connection(&member, RANGE.call).await.map_err(|fault| fault.error)?;
        let token = inner.token(&member, &connection, inner.request_timeout).await.map_err(|fault| fault.error)?;
        let (key, range_end) = key_and_range_end(&request.range);
        let requests = [RangeRequest { key, range_end, revision, ..Default::default() }];
        let compresses = inner.dialer.compression.compresses();
        let chunks = connection
            .streaming("/etcdserverpb.KV/RangeStream", RANGE_STREAM, futures_util::stream::iter(requests), token)
            .await;
        let chunks = chunks.map_err(|status| error(etcd, &member, &status))?;
        Ok(Cursor { member, connection, chunks, revision, compresses })
    }

    async fn next(&mut self, etcd: &Etcd) -> Result<Page, Error> {
        let began = Instant::now();
        let before = self.connection.received().bytes();
        let chunk = self.receive().await.map_err(|status| error(etcd, &self.member, &status))?;
        // Sample throughput only without gzip, which would measure the server instead of the link.
        if !self.compresses {
            etcd.inner.dialer.compression.on_body(self.connection.received().bytes() - before, began.elapsed());
        }
        etcd.inner.check_cluster(&self.member, chunk.header.as_ref())?;
        let kvs = chunk.kvs.into_iter().map(key_value).collect();
        Ok(Page { kvs, more: chunk.header.is_none(), count: Page::UNCOUNTED, revision: self.revision })
    }

    /// Receives the next chunk. Fails if the stream ends before the final chunk, which has the header.
    async fn receive(&mut self) -> Result<RangeResponse, Status> {
        let chunk = self.chunks.message().await?.and_then(|message| message.range_response);
        let chunk = chunk.filter(|chunk| chunk.header.is_some() || !chunk.kvs.is_empty());
        let chunk = chunk.ok_or_else(|| Status::internal("the stream ended before its last chunk"))?;
        if chunk.header.is_some() {
            self.chunks.trailers().await?;
        }
        Ok(chunk)
    }
}

fn error(etcd: &Etcd, member: &Member, status: &Status) -> Error {
    Fault::from_status(etcd.inner.call_context(member, RANGE.call), status).error
}
