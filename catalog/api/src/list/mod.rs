//! Reads rows page by page and streams them as one response.

mod events;
mod item;
mod source;
mod writer;

use std::collections::BTreeSet;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use common_apiserver::status::{Result, Status};
use common_http::response::json;
use etcd_sync_catalog_core::query::{ListOptions, Start, continue_token};
use etcd_sync_catalog_core::row::StoredRow;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use tracing::warn;

pub use self::item::with_position;
pub use self::source::Source;
pub use self::writer::{ResponseScope, Target, Writer, inconvertible};
use crate::database::Reader;
use crate::format::Format;
use crate::warnings::Warnings;

/// Maximum number of rows read in one transaction. Between transactions, SQLite can truncate its write-ahead log.
pub const PAGE_ROWS: u32 = 1_000;

/// Maximum number of rows in a page with injected events. It is small, because the store's page size limit does not
/// count the events.
const PAGE_ROWS_WITH_EVENTS: u32 = 32;

/// Maximum size of a body chunk. The server detects a slow client's progress only between chunks.
const CHUNK_BYTES: usize = 64 << 10;

/// A response that is being written.
pub struct Listing {
    reader: Reader,
    writer: Writer,
    /// The start of the next page; `None` after the last one.
    start: Option<Start>,
    /// Number of rows left before the client's `limit` is reached.
    remaining_limit: u64,
    /// The client's offset. Reset to 0 once a row is returned.
    skipped: u64,
    /// The number of rows before the next page. It is unknown if the client has sent a continue token.
    rows_before: Option<u64>,
    /// The position in the change log whose state all pages show.
    position: Option<i64>,
    /// Whether the response fails instead of showing a newer state.
    must_be_exact: bool,
    with_continue: bool,
    with_remaining_count: bool,
    inject_events: bool,
    /// Whether the client gets whole objects.
    has_content: bool,
}

impl Listing {
    /// Prepares a response. Nothing is read yet.
    pub fn new(reader: Reader, scope: ResponseScope, format: Format, options: &ListOptions, now_ms: i64) -> Listing {
        Listing {
            reader,
            writer: Writer::new(scope, format, options, now_ms),
            start: Some(options.start.clone()),
            remaining_limit: options.limit.unwrap_or(u64::MAX),
            skipped: if let Start::Offset(offset) = options.start { offset } else { 0 },
            rows_before: match options.start {
                Start::First => Some(0),
                Start::Offset(offset) => Some(offset),
                Start::After(_) => None,
            },
            position: None,
            must_be_exact: false,
            with_continue: options.with_continue,
            with_remaining_count: options.with_remaining_count,
            inject_events: options.inject_events,
            has_content: format == Format::Objects && !options.only_metadata,
        }
    }

    /// Pins the list to a change log position, so that a watch can resume from it.
    pub fn at_log_position(self, position: Option<i64>, must_be_exact: bool) -> Listing {
        Listing { position, must_be_exact, ..self }
    }

    /// The request's database reader.
    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    /// Responds with a list. The first page is read before the response starts, so that a failure can set the status
    /// code. A later failure aborts the response, so clients cannot mistake it for a complete list.
    pub async fn respond(mut self, source: Source, warnings: &Warnings) -> Result<Response> {
        let first = self.next_page(&source).await?;
        if self.has_content {
            warnings.add_if_body_is_redacted(&first);
        }
        if self.start.is_none() && first.len() <= CHUNK_BYTES {
            return Ok(json(StatusCode::OK, first));
        }
        let rest = stream::try_unfold((self, source), |(mut listing, source)| async move {
            if listing.start.is_none() {
                return Ok(None);
            }
            let page = listing.next_page(&source).await;
            let page = page.inspect_err(|error| warn!(%error, "breaking off a list"))?;
            Ok::<_, Status>(Some((page, (listing, source))))
        });
        let pages = stream::iter([Ok(first)]).chain(rest);
        Ok(json(StatusCode::OK, Body::from_stream(pages.map_ok(split_into_chunks).try_flatten())))
    }

    /// Responds with one object.
    pub async fn respond_one(mut self, row: StoredRow, warnings: &Warnings) -> Result<Response> {
        let events = self.events(std::slice::from_ref(&row)).await?;
        let body = self.reader.buffers().charge_to_memory_limit(self.writer.single_object_response(&row, &events)?)?;
        if self.has_content {
            warnings.add_if_body_is_redacted(&body);
        }
        Ok(json(StatusCode::OK, body))
    }

    /// Reads and writes the next page, and after the last one the end of the list.
    async fn next_page(&mut self, source: &Source) -> Result<Bytes> {
        let start = self.start.take().unwrap_or_default();
        let rows_max = if self.inject_events { PAGE_ROWS_WITH_EVENTS } else { PAGE_ROWS };
        let limit = self.remaining_limit.min(rows_max.into()) as u32;
        let (page, is_exact) = source.page_at(&self.reader, &start, limit, self.position).await?;
        if self.must_be_exact && !is_exact {
            let message =
                "the catalog cannot show this list at that resourceVersion; remove resourceVersionMatch=Exact";
            return Err(Status::new(StatusCode::GONE, message));
        }
        if !page.rows.is_empty() {
            self.skipped = 0;
        }
        self.remaining_limit = self.remaining_limit.saturating_sub(page.rows.len() as u64);
        self.rows_before = self.rows_before.map(|rows| rows.saturating_add(page.rows.len() as u64));
        let events = self.events(&page.rows).await?;
        let mut text = self.writer.rows(&page.rows, &events)?;
        if page.next.is_some() && self.remaining_limit > 0 {
            self.start = page.next.map(Start::After);
            return self.reader.buffers().charge_to_memory_limit(text);
        }
        let token = page.next.as_ref().filter(|_| self.with_continue).map(|next| continue_token(next, self.position));
        let remaining = match page.next {
            _ if !self.with_remaining_count => None,
            // Subtracting from the total is often much faster than counting from the cursor. The page has shown that
            // one more row exists, even if rows were deleted since.
            Some(cursor) => {
                let rest = self.rows_before.map_or(Start::After(cursor), Start::Offset);
                Some(source.count(&self.reader, rest).await?.max(1).cast_signed())
            }
            // As in Clusterpedia, the remaining count is the total minus the offset and the returned items. It is
            // negative if the offset is beyond the end of the list.
            None if self.skipped > 0 => Some(
                source.count(&self.reader, Start::First).await?.min(self.skipped).cast_signed()
                    - self.skipped.cast_signed(),
            ),
            None => Some(0),
        };
        text.push_str(&self.writer.end(token, remaining, self.position));
        self.reader.buffers().charge_to_memory_limit(text)
    }

    async fn events(&self, rows: &[StoredRow]) -> Result<events::Events> {
        let clusters: BTreeSet<&str> = rows.iter().filter(|_| self.inject_events).map(|row| &*row.cluster).collect();
        let mut events = events::Events::default();
        for cluster in clusters {
            events.read(&self.reader, cluster, rows).await?;
        }
        Ok(events)
    }
}

/// Splits a page into body chunks of at most [`CHUNK_BYTES`].
pub fn split_into_chunks(page: Bytes) -> impl futures_util::Stream<Item = Result<Bytes>> {
    let starts = (0..page.len()).step_by(CHUNK_BYTES);
    stream::iter(starts.map(move |start| Ok(page.slice(start..page.len().min(start + CHUNK_BYTES)))))
}
