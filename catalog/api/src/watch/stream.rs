//! The response of one watch. It advances only while its client reads, so a slow client needs no queue.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::response::IntoResponse;
use bytes::Bytes;
use common_apiserver::status::{Result, Status};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::Start;
use futures_util::{Stream, StreamExt, stream};
use serde_json::Value;
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::events::line;
use super::expired;
use super::options::WatchOptions;
use super::scope::{Request, Scope, SegmentAction};
use crate::list::{PAGE_ROWS, Source, split_into_chunks};
use crate::watchers::{Lookup, RecentSegments, Registration, SharedSegment};

/// The time between two checks of the permissions, and between two bookmarks.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum wait for the check at the end of a watch.
const LAST_CHECK_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum bytes of objects that one watch reads ahead. This memory is not charged to the response buffer limit.
const BACKLOG_BYTES_MAX: i64 = 128 << 10;

/// A running watch.
pub struct Watch {
    request: Request,
    scope: Scope,
    options: WatchOptions,
    /// The log position up to which all changes have been sent.
    position: i64,
    phase: Phase,
    /// Log segments read directly from the database and not yet processed.
    backlog: VecDeque<Arc<SharedSegment>>,
    /// Whether the position must be validated against the database if it is not in the cached log tail.
    needs_position_check: bool,
    recent: Receiver<RecentSegments>,
    next_check: Instant,
    deadline: Instant,
    _registration: Arc<Registration>,
}

#[derive(Clone, PartialEq)]
enum Phase {
    /// Sending the initial events, starting at this page cursor.
    Listing(Start),
    /// The client's position is not validated yet.
    Resuming,
    Following,
    Ended,
}

impl Watch {
    /// Creates a watch. `current` is the log position read before `scope` was resolved.
    pub fn new(
        request: Request,
        scope: Scope,
        options: WatchOptions,
        current: i64,
        registration: Arc<Registration>,
    ) -> Watch {
        let phase = match options.after {
            Some(_) => Phase::Resuming,
            None if options.initial_events => Phase::Listing(Start::First),
            None => Phase::Following,
        };
        Watch {
            recent: request.api.watchers.tail.subscribe(),
            request,
            scope,
            options,
            position: options.after.unwrap_or(current),
            phase,
            backlog: VecDeque::new(),
            needs_position_check: false,
            next_check: Instant::now() + CHECK_INTERVAL,
            deadline: Instant::now() + options.duration,
            _registration: registration,
        }
    }

    /// The body of the response.
    pub fn into_stream(self) -> impl Stream<Item = Result<Bytes>> + Send {
        let texts = stream::unfold(self, |mut watch| async move {
            if watch.phase == Phase::Ended {
                return None;
            }
            let text = match watch
                .next()
                .await
                .and_then(|text| watch.request.api.database.buffers().charge_to_memory_limit(text))
            {
                Ok(text) => text,
                Err(status) => {
                    watch.phase = Phase::Ended;
                    error_event(status).await.into()
                }
            };
            Some((text, watch))
        });
        texts.flat_map(split_into_chunks)
    }

    /// Waits for the next events or the end of the watch.
    async fn next(&mut self) -> Result<String> {
        let mut shutdown = self.request.api.watchers.shutdown.clone();
        let is_shutdown = tokio::select! {
            biased;
            () = shutdown.requested() => true,
            () = sleep_until(self.deadline) => false,
            events = self.advance() => return events,
        };
        // Check the scope once more before ending, because the client's next watch cannot detect a scope change that
        // happened after the last check.
        if !is_shutdown {
            let checked = timeout_at(Instant::now() + LAST_CHECK_TIMEOUT, self.scope.reauthorize(&self.request)).await;
            checked.unwrap_or(Ok(()))?;
        }
        let bookmark = self.bookmark();
        self.phase = Phase::Ended;
        Ok(bookmark)
    }

    /// Waits for the next events. Cancel safe: the position moves past an event only when that is returned.
    async fn advance(&mut self) -> Result<String> {
        loop {
            let text = match self.phase.clone() {
                _ if Instant::now() >= self.next_check => {
                    self.scope.reauthorize(&self.request).await?;
                    self.next_check = Instant::now() + CHECK_INTERVAL;
                    self.needs_position_check = true;
                    self.bookmark()
                }
                Phase::Listing(start) => self.list(&start).await?,
                Phase::Resuming => self.resume().await.map(|()| String::new())?,
                Phase::Following | Phase::Ended => self.follow().await?,
            };
            if !text.is_empty() {
                return Ok(text);
            }
            tokio::task::coop::consume_budget().await;
        }
    }

    fn bookmark(&self) -> String {
        if self.options.bookmarks && !matches!(self.phase, Phase::Listing(_)) {
            self.scope.events.bookmark(self.position, false)
        } else {
            String::new()
        }
    }

    /// Sends one page of the objects that existed at the position.
    async fn list(&mut self, start: &Start) -> Result<String> {
        let api = &self.request.api;
        let events = &self.scope.events;
        let _permit = api.watchers.reads.acquire().await;
        let source = Source::query(events.options.query.clone());
        let reader = api.database.watch_reader();
        let (page, _) = source.page_at(&reader, start, PAGE_ROWS, Some(self.position)).await?;
        let is_last = page.next.is_none();
        let sends_end_bookmark = self.options.sends_end_bookmark;
        let mut text =
            events.format_initial_events(&page.rows, (is_last && !sends_end_bookmark).then_some(self.position))?;
        if is_last && sends_end_bookmark {
            text += &events.bookmark(self.position, true);
        }
        self.phase = page.next.map_or(Phase::Following, |cursor| Phase::Listing(Start::After(cursor)));
        Ok(text)
    }

    async fn resume(&mut self) -> Result<()> {
        self.read().await?;
        let api = &self.request.api;
        let query = &self.scope.events.options.query;
        let _permit = api.watchers.reads.acquire().await;
        let reader = api.database.watch_reader();
        if reader.run(|store| store.has_lost_namespace(query, self.position)).await? {
            return Err(expired("a namespace of this watch may have been deleted after this resourceVersion"));
        }
        self.phase = Phase::Following;
        Ok(())
    }

    /// Processes the next log segment, or waits for one.
    async fn follow(&mut self) -> Result<String> {
        let lookup = match self.backlog.pop_front() {
            Some(shared) => Lookup::Next(shared),
            None => self.recent.borrow_and_update().after(self.position),
        };
        match lookup {
            Lookup::Next(shared) => return self.process_segment(&shared).await,
            Lookup::Ahead if self.needs_position_check => self.read().await?,
            Lookup::Missing => self.read().await?,
            Lookup::End | Lookup::Ahead => self.needs_position_check = false,
        }
        if self.backlog.is_empty() {
            let _ = timeout_at(self.next_check, self.recent.changed()).await;
        }
        Ok(String::new())
    }

    /// Moves past the next segment, and returns its events.
    async fn process_segment(&mut self, shared: &SharedSegment) -> Result<String> {
        let mut action = self.scope.action_for(&shared.segment, false);
        if action == SegmentAction::Check {
            self.scope.reauthorize(&self.request).await?;
            action = self.scope.action_for(&shared.segment, true);
        }
        let text = match action {
            SegmentAction::Ignore | SegmentAction::Check => String::new(),
            SegmentAction::Report => self.scope.events.changes(shared, self.position)?,
            SegmentAction::Read => return self.read().await.map(|()| String::new()),
            SegmentAction::Expire(reason) => return Err(expired(reason)),
        };
        self.position = shared.segment.last;
        Ok(text)
    }

    /// Reads the next segments from the database.
    async fn read(&mut self) -> Result<()> {
        let api = &self.request.api;
        let scope = &self.scope;
        let position = self.position;
        let _permit = api.watchers.reads.acquire().await;
        let reader = api.database.watch_reader();
        let is_watched = |cluster: &str, resource: &GroupResource| scope.wants(cluster, resource);
        let segments = reader.run(|store| store.read_log(position, BACKLOG_BYTES_MAX, is_watched)).await?;
        let segments = segments.ok_or_else(|| expired(&format!("too old resource version: {position}")))?;
        self.backlog = segments.into_iter().map(SharedSegment::new).collect();
        self.needs_position_check = !self.backlog.is_empty();
        Ok(())
    }
}

async fn error_event(status: Status) -> String {
    let body = axum::body::to_bytes(status.into_response().into_body(), usize::MAX).await.unwrap_or_default();
    let mut status: Value = serde_json::from_slice(&body).unwrap_or_default();
    if status["code"] == 410 {
        status["reason"] = "Expired".into();
    }
    line("ERROR", &status.to_string())
}
