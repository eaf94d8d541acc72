//! The background task that reads a watch stream.

use std::sync::Arc;
use std::time::Duration;

use common_etcd_core::kv::{Event, KeyValue, Revision};
use common_runtime::lock;
use tokio::sync::mpsc;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep_until};
use tonic::{Code, Streaming};

use crate::cluster::{Etcd, Inner};
use crate::connection::{Connection, Method};
use crate::convert;
use crate::error::{Error, WatchError};
use crate::fault::{CallContext, Fault, classify_message};
use crate::pool::Member;
use crate::proto::{WatchProgressRequest, WatchRequest, WatchResponse};
use crate::watch_health::WatchHealth;

pub(crate) const WATCH: Method = Method { is_compressible: true, ..Method::new("a watch") };

/// Number of progress requests per watch timeout. etcd responds only once the watch has caught up.
const PROGRESS_REQUESTS: u32 = 15;

/// If the consumer blocks for this long, the following responses count as outdated.
const CONSUMER_PAUSE_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchMessage {
    /// Changes in revision order.
    Events {
        /// The changes; never empty.
        events: Vec<Event>,
        /// The previous value for each event, if requested ([`Etcd::watch_ranges_with_previous`]) and not compacted. Empty if
        /// there are none.
        previous: Vec<Option<KeyValue>>,
        /// False if the last event's revision continues in the next message.
        complete: bool,
    },
    /// All events up to and including `revision` were delivered. On an idle cluster, this may be below the start
    /// revision.
    Progress { revision: Revision },
}

/// One watch on one stream on one connection.
pub(crate) struct WatchStream {
    pub etcd: Etcd,
    pub member: Arc<Member>,
    /// The requested start revision.
    pub start: Revision,
    pub health: WatchHealth,
    pub responses: Streaming<WatchResponse>,
    pub requests: mpsc::Sender<WatchRequest>,
    /// Held for the life of the stream.
    pub _connection: Arc<Connection>,
}

type Sender = mpsc::Sender<Result<WatchMessage, WatchError>>;

impl WatchStream {
    /// Forwards messages until the watch ends or the receiver is dropped. Reads only when the channel has room, so that
    /// HTTP/2 flow control passes the back-pressure to etcd.
    pub(crate) async fn run(mut self, out: Sender) {
        let mut progress_timer = interval(self.etcd.inner.watch_silence / PROGRESS_REQUESTS);
        progress_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let full = Instant::now();
            let Ok(room) = out.reserve().await else { return };
            if full.elapsed() >= CONSUMER_PAUSE_MIN {
                self.health.on_pause();
            }
            let message = tokio::select! {
                message = self.read(&mut progress_timer) => message,
                () = out.closed() => return,
            };
            let ended = message.is_err();
            room.send(message);
            if ended {
                return;
            }
        }
    }

    /// Reads the next message. The timeout starts here, so it excludes the wait for the consumer.
    async fn read(&mut self, progress_timer: &mut Interval) -> Result<WatchMessage, WatchError> {
        loop {
            let silence_limit = self.health.silence_limit();
            let silent_at = Instant::now() + silence_limit;
            let response = loop {
                tokio::select! {
                    biased;
                    response = self.responses.message() => break response,
                    () = sleep_until(silent_at) => return Err(self.silent(silence_limit)),
                    _ = progress_timer.tick() => {
                        let request = WatchRequest { create: None, progress: Some(WatchProgressRequest {}) };
                        // A full queue means a stuck stream, which the timeout detects.
                        let _ = self.requests.try_send(request);
                    }
                }
            };
            if let Some(message) = self.message(response)? {
                return Ok(message);
            }
        }
    }

    /// Converts a response. Returns `None` if it has neither events nor progress.
    fn message(
        &mut self,
        response: Result<Option<WatchResponse>, tonic::Status>,
    ) -> Result<Option<WatchMessage>, WatchError> {
        let etcd = self.etcd.clone();
        let member = Arc::clone(&self.member);
        let inner = &etcd.inner;
        let at = inner.call_context(&member, WATCH.call);
        let response = match response {
            Ok(Some(response)) => response,
            Ok(None) => return Err(self.failed(classify_message(at, Code::Unavailable, "the stream ended"))),
            Err(status) => return Err(self.failed(Fault::from_status(at, &status).error)),
        };
        inner.check_cluster(&member, response.header.as_ref()).map_err(|error| self.failed(error))?;
        if response.canceled {
            return Err(match cancelled(inner, &member, &response) {
                WatchError::Client(error) => self.failed(error),
                other => other,
            });
        }
        if !response.events.is_empty() {
            let received = response.events.into_iter().filter_map(convert::event);
            // A lagging member of etcd 3.5.21 can send events from before the start (etcd-io/etcd#20286).
            let (events, mut previous): (Vec<Event>, Vec<_>) =
                received.filter(|(event, _)| event.revision() >= self.start).unzip();
            let Some(last) = events.last().map(Event::revision) else { return Ok(None) };
            inner.highest_revision.record(last);
            if previous.iter().all(Option::is_none) {
                previous = Vec::new();
            }
            let newest = response.header.map_or(0, |header| header.revision);
            self.health.on_events(last, newest, !response.fragment);
            return Ok(Some(WatchMessage::Events { events, previous, complete: !response.fragment }));
        }
        // Only a response without events is a progress notification. The header of a response with events may be ahead
        // of events that are not delivered yet.
        match response.header {
            Some(header) if !response.created => {
                self.health.on_progress(header.revision, Instant::now());
                self.check_not_stalled()?;
                Ok(Some(WatchMessage::Progress { revision: header.revision }))
            }
            _ => Ok(None),
        }
    }

    fn silent(&self, after: Duration) -> WatchError {
        let at = self.etcd.inner.call_context(&self.member, WATCH.call);
        // Record a failure for this member, so that the next watch tries another one.
        let error = Fault::timeout(at, after).error;
        self.etcd.inner.record_failure(&self.member, &error);
        WatchError::Silent { labels: at.labels, endpoint: at.endpoint.to_owned(), after }
    }

    /// Fails if the member has stopped applying committed Raft entries.
    fn check_not_stalled(&self) -> Result<(), WatchError> {
        let inner = &self.etcd.inner;
        let stalled = self.health.stalled(&lock(&inner.heads), Instant::now());
        let Some((revision, head)) = stalled else { return Ok(()) };
        let CallContext { labels, endpoint, .. } = inner.call_context(&self.member, WATCH.call);
        let after = inner.watch_silence;
        Err(self.failed(Error::Stalled { labels, endpoint: endpoint.to_owned(), revision, head, after }))
    }

    fn failed(&self, error: Error) -> WatchError {
        self.etcd.inner.record_failure(&self.member, &error);
        WatchError::Client(error)
    }
}

/// Converts etcd's cancellation of a running watch to an error.
fn cancelled(inner: &Inner, member: &Member, response: &WatchResponse) -> WatchError {
    let at = inner.call_context(member, WATCH.call);
    if response.compact_revision != 0 {
        return WatchError::Compacted { labels: inner.labels(), compact_revision: response.compact_revision };
    }
    match classify_message(at, Code::Unavailable, &response.cancel_reason) {
        Error::Broken { endpoint, problem, .. } => {
            let reason = if problem.is_empty() { "no reason given".to_owned() } else { problem };
            WatchError::Cancelled { labels: inner.labels(), endpoint, reason }
        }
        error => WatchError::Client(error),
    }
}
