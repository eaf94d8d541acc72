//! Performs the effects of a session, and passes on the responses to its reads and commits.

use common_etcd::{Error, WriteError};
use common_runtime::traces::SPANS;
use etcd_sync_core::etcd::request::{Page, Txn, TxnReply};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_session::{Effect, Input, ReadFailure, RequestId};
use tokio::time::sleep;
use tracing::{Instrument, info_span};

use super::{Completion, Driver, LoopState, SessionOutcome, restart};
use crate::probes::prepare;
use crate::retry::{SentRead, read};
use crate::undo_log::Feed;

/// The end of a read or a commit.
pub(super) enum Response {
    Read(SentRead, Result<Page, Error>),
    Commit(RequestId, Result<TxnReply, WriteError>),
    /// The back-off after a failed commit has ended.
    CommitFailed {
        id: RequestId,
        may_be_applied: bool,
    },
}

impl Driver<'_> {
    /// Starts all effects that the session has queued.
    pub(super) async fn perform_effects(&self, state: &mut LoopState<'_>) -> Result<(), SessionOutcome> {
        state.session.write_manifests(self.undo_feed.is_some_and(Feed::wants_manifests));
        state.session.limit_batch_bytes(self.quota.batch_bytes_max());
        while let Some(effect) = state.session.poll() {
            match effect {
                Effect::Read { id, side, request, stream } => {
                    let newest = *state.watches.highest_revision.get(side);
                    let sent = SentRead { id, side, newest, is_page: request.limit > 1 };
                    let etcd = self.pair.etcd(side).clone();
                    let skew = self.skew.clone();
                    let streams = state.watches.range_streams.clone();
                    let is_copy = !state.is_streaming();
                    state.tasks.spawn(async move {
                        let span = info_span!(target: SPANS, "read", side = side.name(), limit = request.limit);
                        let result = match streams.next(&etcd, stream, &request, newest).await {
                            Some(chunk) => Ok(chunk),
                            None => read(&etcd, request, is_copy).instrument(span).await,
                        };
                        let paused = prepare(&skew, side, result.as_ref().map_or(&[], |page| &page.kvs)).await;
                        Completion::Prepared(paused, Box::new(Completion::Request(Response::Read(sent, result))))
                    });
                }
                Effect::Commit { id, txn } => self.start_commit(id, txn, state).await?,
                Effect::Watch { side, range, from } => self.open_watch(side, range, from, state),
                Effect::Note(note) => self.notes.log(&note),
            }
        }
        Ok(())
    }

    pub(super) fn on_response(&self, response: Response, state: &mut LoopState<'_>) -> Result<(), SessionOutcome> {
        if !state.is_streaming() && matches!(response, Response::Read(_, Ok(_)) | Response::Commit(_, Ok(_))) {
            self.health.note_copy_request();
        }
        match response {
            Response::Read(sent, result) => on_read(sent, result, state),
            Response::Commit(id, Ok(reply)) => self.on_committed(id, reply, state),
            Response::Commit(id, Err(WriteError::NotApplied(Error::RequestTooLarge { .. }))) => {
                state.handle(Input::CommitTooLarge { id })
            }
            Response::Commit(id, Err(failure)) => {
                let is_copy = !state.is_streaming();
                let (pause, may_be_applied) = state.watches.commits.on_failure(failure, is_copy)?;
                state.tasks.spawn(async move {
                    sleep(pause).await;
                    Completion::Request(Response::CommitFailed { id, may_be_applied })
                });
                Ok(())
            }
            Response::CommitFailed { id, may_be_applied } => {
                state.handle(Input::CommitFailed { id, unknown: may_be_applied })
            }
        }
    }

    async fn start_commit(&self, id: RequestId, mut txn: Txn, state: &mut LoopState<'_>) -> Result<(), SessionOutcome> {
        if state.is_streaming() {
            state.watches.contact.add_to(&mut txn, self.condition.fence);
        }
        if let Some((reason, why)) = self.quota.admit(&self.pair.standby, &txn).await {
            return Err(SessionOutcome::Paused(reason, why));
        }
        let standby = self.pair.standby.clone();
        let span = info_span!(target: SPANS, "commit", operations = txn.success.len());
        state
            .tasks
            .spawn(async move { Completion::Request(Response::Commit(id, standby.txn(txn).instrument(span).await)) });
        Ok(())
    }

    fn on_committed(&self, id: RequestId, reply: TxnReply, state: &mut LoopState<'_>) -> Result<(), SessionOutcome> {
        state.watches.commits.on_success();
        let was_copying = !state.is_streaming();
        let revision = reply.revision;
        state.handle(Input::Committed { id, reply })?;
        if let Some(feed) = self.undo_feed.filter(|_| was_copying && state.is_streaming()) {
            feed.begin_at(StandbyRevision(revision));
        }
        Ok(())
    }
}

fn on_read(sent: SentRead, result: Result<Page, Error>, state: &mut LoopState<'_>) -> Result<(), SessionOutcome> {
    let result = match result {
        // An older revision means that a retried read may have reached a restored cluster. Chunks of a range stream
        // are exempt, because the stream is checked when it opens.
        Ok(page) if page.revision < sent.newest && !page.is_chunk() => {
            return Err(restart("a cluster returned an older revision than before"));
        }
        Ok(page) => {
            let newest = state.watches.highest_revision.get_mut(sent.side);
            *newest = page.revision.max(*newest);
            Ok(page)
        }
        Err(Error::Compacted { .. }) => Err(ReadFailure::Compacted),
        Err(Error::MessageTooLarge { .. }) => Err(ReadFailure::TooLarge),
        Err(Error::Timeout { .. }) if sent.is_page => Err(ReadFailure::TimedOut),
        Err(error) => return Err(SessionOutcome::Failed(error)),
    };
    state.handle(Input::Read { id: sent.id, result })
}
