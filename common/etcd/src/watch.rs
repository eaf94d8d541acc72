//! Watches: one per stream, with fragments and progress, back-pressure, and detection of silent streams.

use std::sync::Arc;

use common_etcd_core::kv::{KeyRange, Revision};
use futures_util::future::try_join_all;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::Code;

use crate::cluster::Etcd;
use crate::convert::key_and_range_end;
use crate::error::{Error, WatchError};
use crate::fault::{CallContext, Fault, classify_message};
use crate::pool::Member;
use crate::proto::{WatchCreateRequest, WatchRequest, WatchResponse};
use crate::watch_health::WatchHealth;
use crate::watch_merge::WatchMerger;
use crate::watch_stream::{WATCH, WatchMessage, WatchStream};

/// Responses buffered for a slow consumer. Each is at most 2 MiB, unless a single event is larger.
const BUFFERED_RESPONSES: usize = 4;

/// Maximum queued progress requests. More would only be answered later.
const BUFFERED_REQUESTS: usize = 2;

/// A running watch. It owns its connection, so a slow reader does not delay others; dropping it ends both.
#[derive(Debug)]
pub struct Watch {
    messages: mpsc::Receiver<Result<WatchMessage, WatchError>>,
    task: JoinHandle<()>,
}

impl Watch {
    /// Receives the next message. Cancel safe.
    ///
    /// # Errors
    /// The watch has ended. Open a new one after the last complete revision or, on [`WatchError::Compacted`], read all
    /// keys again.
    pub async fn next(&mut self) -> Result<WatchMessage, WatchError> {
        self.messages.recv().await.unwrap_or(Err(WatchError::Ended))
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Etcd {
    /// Watches a range from `start_revision` (inclusive; 0 means now). Returns when etcd has created the watch.
    ///
    /// Progress is requested every second. The watch ends with [`WatchError::Silent`] if it has caught up and reports
    /// no progress, and with [`Error::Stalled`] if its member stops applying entries.
    ///
    /// # Errors
    /// No member accepted the watch. A compacted start revision is reported by the first message instead.
    pub async fn watch(&self, range: KeyRange, start_revision: Revision) -> Result<Watch, WatchError> {
        self.open_watch(range, start_revision, false).await
    }

    /// Watches several disjoint ranges with one watch that spans them, so changes to keys between the ranges are
    /// delivered too. If the user may not read those keys, opens one watch per range and merges them. Merging delays a
    /// change by up to a second, and does not keep the order within a revision.
    pub async fn watch_ranges(&self, ranges: &[KeyRange], start_revision: Revision) -> Result<Watch, WatchError> {
        self.open_ranges(ranges, start_revision, false).await
    }

    /// Like [`Etcd::watch_ranges`], with the previous value of each change. This costs etcd a read per event.
    pub async fn watch_ranges_with_previous(
        &self,
        ranges: &[KeyRange],
        start_revision: Revision,
    ) -> Result<Watch, WatchError> {
        self.open_ranges(ranges, start_revision, true).await
    }

    async fn open_ranges(&self, ranges: &[KeyRange], from: Revision, prev_kv: bool) -> Result<Watch, WatchError> {
        let span = ranges.iter().cloned().reduce(KeyRange::span).unwrap_or_else(KeyRange::all);
        match Box::pin(self.open_watch(span, from, prev_kv)).await {
            Err(WatchError::Client(Error::PermissionDenied { .. })) if ranges.len() > 1 => {}
            opened => return opened,
        }
        let start = if from == 0 { self.identity().await?.revision + 1 } else { from };
        let mut watches =
            try_join_all(ranges.iter().map(|range| self.open_watch(range.clone(), start, prev_kv))).await?;
        let (sender, messages) = mpsc::channel(BUFFERED_RESPONSES);
        let task = tokio::spawn(async move {
            let mut merge = WatchMerger::new(watches.len());
            loop {
                let slowest = merge.slowest();
                let due = match watches[slowest].next().await {
                    Ok(message) => merge.add(slowest, message),
                    Err(error) => return drop(sender.send(Err(error)).await),
                };
                for message in due {
                    // Dropping the watch aborts this task.
                    let _ = sender.send(Ok(message)).await;
                }
            }
        });
        Ok(Watch { messages, task })
    }

    async fn open_watch(&self, range: KeyRange, start_revision: Revision, prev_kv: bool) -> Result<Watch, WatchError> {
        let (key, range_end) = key_and_range_end(&range);
        let create =
            WatchCreateRequest { key, range_end, start_revision, progress_notify: true, prev_kv, fragment: true };
        let inner = &self.inner;
        let mut attempts = inner.attempts(inner.request_timeout);
        while let Some((member, timeout)) = inner.next_attempt(&mut attempts).await {
            let opened = match tokio::time::timeout(timeout, self.open(&member, &create)).await {
                Ok(opened) => opened,
                Err(_) => Err(Fault::timeout(inner.call_context(&member, WATCH.call), timeout)),
            };
            match opened {
                Ok(stream) => {
                    inner.pool.record_success(&member);
                    let (sender, messages) = mpsc::channel(BUFFERED_RESPONSES);
                    let task = tokio::spawn(stream.run(sender));
                    return Ok(Watch { messages, task });
                }
                Err(fault) => attempts.failed(&member, fault).map_err(|error| error.with_denied_range(&range))?,
            }
        }
        Err(attempts.error().into())
    }

    /// Opens the watch on a dedicated connection, because unread events would fill the HTTP/2 window of a shared one.
    async fn open(&self, member: &Arc<Member>, create: &WatchCreateRequest) -> Result<WatchStream, Fault> {
        let inner = &self.inner;
        let connection = inner.dedicated_connection(member, WATCH.call).await?;
        let mut may_retry = true;
        let wanted = create.start_revision;
        let mut start = create.start_revision;
        loop {
            let create = Some(WatchCreateRequest { start_revision: start, ..create.clone() });
            let token = inner.token(member, &connection, inner.request_timeout).await?;
            let (requests, queue) = mpsc::channel(BUFFERED_REQUESTS);
            // Sending cannot fail, because the queue is empty.
            let _ = requests.try_send(WatchRequest { create, progress: None });
            let queue =
                futures_util::stream::unfold(queue, async |mut queue| queue.recv().await.map(|next| (next, queue)));
            let at = inner.call_context(member, WATCH.call);
            let opened = async {
                let mut responses = connection
                    .streaming::<_, WatchResponse, _>("/etcdserverpb.Watch/Watch", WATCH, queue, token.clone())
                    .await?;
                let created = responses.message().await?;
                Ok((responses, created))
            };
            let fault = match opened.await {
                Ok((responses, Some(created))) => {
                    inner.check_cluster(member, created.header.as_ref()).map_err(Fault::unknown)?;
                    let next = created.header.as_ref().map_or(0, |header| header.revision + 1);
                    if let Some(instead) = adjusted_start(wanted, start, next) {
                        start = instead;
                        continue;
                    }
                    let health = WatchHealth::new(inner.watch_silence, start, next - 1);
                    let Some(fault) = refusal(at, &created) else {
                        let etcd = self.clone();
                        let member = Arc::clone(member);
                        let _connection = connection;
                        return Ok(WatchStream {
                            etcd,
                            member,
                            start: wanted,
                            health,
                            responses,
                            requests,
                            _connection,
                        });
                    };
                    fault
                }
                Ok((_, None)) => {
                    let problem = "the stream ended before the watch was created".to_owned();
                    Fault::unknown(classify_message(at, Code::Unavailable, &problem))
                }
                Err(status) => Fault::from_status(at, &status),
            };
            let fault = inner.invalidate_stale_token(fault, &token).await;
            if !(may_retry && fault.stale_token) {
                return Err(fault);
            }
            may_retry = false;
        }
    }
}

/// Returns another start revision if the watch must be reopened. `next` is the current revision plus one.
///
/// etcd sends no progress to a watch that starts in the future, so on an idle cluster a watch from `next` would seem
/// dead. A watch from 0 gets progress, and is equivalent unless a write comes in between.
fn adjusted_start(wanted: Revision, start: Revision, next: Revision) -> Option<Revision> {
    match (wanted, start) {
        (0, _) => None,
        // A write came in between, and a watch from 0 would miss it.
        (_, 0) if next != wanted => Some(wanted),
        (_, 0) => None,
        _ if next == wanted => Some(0),
        _ => None,
    }
}

/// Returns the fault if the first response rejects the watch.
fn refusal(at: CallContext<'_>, response: &WatchResponse) -> Option<Fault> {
    (response.canceled && response.compact_revision == 0)
        .then(|| Fault::from_status(at, &tonic::Status::new(Code::Unavailable, response.cancel_reason.as_str())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_from_next_revision_is_reopened_from_now_unless_it_would_miss_a_write() {
        // Revision 8 does not exist yet, so a watch from 0 is equivalent.
        assert_eq!(adjusted_start(8, 8, 8), Some(0));
        assert_eq!(adjusted_start(8, 0, 8), None);
        // Revision 8 was written before the watch reopened, so it is requested explicitly again.
        assert_eq!(adjusted_start(8, 0, 9), Some(8));
        assert_eq!(adjusted_start(8, 8, 9), None);
        // A start at 0, in the past or far in the future stays unchanged.
        assert_eq!(adjusted_start(0, 0, 8), None);
        assert_eq!(adjusted_start(3, 3, 8), None);
        assert_eq!(adjusted_start(20, 20, 8), None);
    }
}
