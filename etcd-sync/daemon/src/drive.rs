//! The I/O loop of a session: performs its effects and feeds the results back.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common_etcd::election::Leadership;
use common_etcd::{Error, Identity, Watch, WatchError, WatchMessage, WriteError};
use common_kms::values;
use common_runtime::Shutdown;
use common_runtime::clock::now_ms;
use common_runtime::traces::SPANS;
use etcd_sync_config::ApiServers;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::etcd::request::{Page, TxnReply};
use etcd_sync_core::link::history::RaftReading;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Phase, PrimaryContact};
use etcd_sync_core::scope::content::crd_name;
use etcd_sync_inspect::damage::is_record_outdated;
use etcd_sync_pair::link::headroom;
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::skew::SkewReader;
use etcd_sync_session::{CarryOver, Effect, Ended, Input, ReadFailure, RequestId, Session};
use etcd_sync_undo_log::Assembler;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};
use tracing::{Instrument, debug, info_span, warn};

use super::condition::ConditionKey;
use super::health::Health;
use super::notes::NoteLimit;
use super::probes::{check_primary_role, check_version_skew, prepare, treats_kubernetes_as_plain_keys};
use super::quota::QuotaGuard;
use super::repair::InheritedWatch;
use super::retry::{SentRead, open, read};
use super::time::clocks;
use super::undo_log::Feed;
use super::watch::{Watches, next, on_message};

const TICK: Duration = Duration::from_millis(100);
const HEAD_INTERVAL: Duration = Duration::from_secs(1);
const HEADROOM_INTERVAL: Duration = Duration::from_secs(15);

/// How often the Raft position of each cluster is read, to detect a restore from a backup.
const RAFT_INTERVAL: Duration = Duration::from_secs(5);

/// How often to check that the primary is not a standby. Two clusters in a replication loop would write forever.
const LOOP_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Why a session is over.
#[derive(Debug)]
pub enum Outcome {
    /// The state machine ended the session.
    Ended(Ended),
    /// A request failed with an error that the state machine does not handle.
    Failed(Error),
    /// A check outside the state machine paused replication, with a reason and a message.
    Paused(PauseReason, String),
    /// The lease is gone.
    LeadershipLost,
    /// A shutdown was requested.
    Stopped,
}

/// The clients and shared state that a leader needs to run a session.
pub struct Driver<'a> {
    pub pair: &'a Pair,
    pub leadership: &'a Leadership,
    pub health: &'a Arc<Health>,
    pub skew: &'a SkewReader,
    pub api_servers: &'a ApiServers,
    pub encryption_config: Option<&'a Path>,
    pub condition: ConditionKey<'a>,
    pub(super) notes: &'a NoteLimit,
    pub(super) quota: &'a QuotaGuard,
    /// `None` if the link has no undo log.
    pub(super) undo_feed: Option<&'a Feed>,
}

/// The result of an effect or a probe.
enum Completion {
    Read(SentRead, Result<Page, Error>),
    /// A read or watch result that has passed through [`prepare`], with the CRDs in it that must not be written.
    Prepared(Result<Paused, Error>, Box<Completion>),
    /// A watch message that needed preparation, with the generation of its watch.
    Changes(Side, u64, Result<WatchMessage, WatchError>),
    Commit(RequestId, Result<TxnReply, WriteError>),
    /// The back-off after a failed commit has ended. True if the commit may have been applied.
    CommitFailed(RequestId, bool),
    Opened(Side, u64, Result<Watch, WatchError>),
    /// The primary's revision, and the time before it was requested, in Unix milliseconds.
    Head {
        at_ms: u64,
        identity: Result<Identity, Error>,
    },
    Headroom(Option<Revision>),
    /// Whether the checkpoint's `seen` is outdated.
    SeenOutdated(Result<bool, Error>),
    Raft(Side, Result<Option<RaftReading>, Error>),
    /// The result of a periodic check, which may end the session.
    Probe(Option<Outcome>),
    /// The attempt to record the last contact with the primary has ended. Failures are not retried.
    ContactWritten,
}

impl Driver<'_> {
    /// Runs the session to its end. Transactions in flight are then abandoned; the next session reads from the
    /// checkpoint whether they were applied.
    pub async fn run(
        &self,
        mut session: Session,
        stop: &mut Shutdown,
    ) -> (Outcome, Phase, CarryOver, Option<InheritedWatch>) {
        let mut watches = Watches::default();
        let outcome = self.run_event_loop(&mut session, &mut watches, stop).await;
        self.health.update_session(&session);
        (outcome, session.checkpoint().phase, session.carried(), watches.into_inherited(&session))
    }

    async fn run_event_loop(&self, session: &mut Session, watches: &mut Watches, stop: &mut Shutdown) -> Outcome {
        let mut tasks = JoinSet::new();
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut has_started = false;
        let mut head_due = Instant::now();
        let mut headroom_due = Instant::now() + HEAD_INTERVAL;
        let mut raft_due = Instant::now() + RAFT_INTERVAL;
        let mut quota_due = Instant::now();
        let mut loop_check_due = Instant::now() + LOOP_CHECK_INTERVAL;
        loop {
            session.write_manifests(self.undo_feed.is_some_and(Feed::wants_manifests));
            session.limit_batch_bytes(self.quota.batch_bytes_max());
            while let Some(mut effect) = session.poll() {
                if let (Effect::Commit { txn, .. }, Phase::Streaming) = (&mut effect, session.checkpoint().phase) {
                    watches.contact.add_to(txn, self.condition.fence);
                }
                if let Effect::Commit { txn, .. } = &effect
                    && let Some((reason, why)) = self.quota.admit(&self.pair.standby, txn).await
                {
                    return Outcome::Paused(reason, why);
                }
                self.perform(effect, session.checkpoint().phase, &mut tasks, watches);
            }
            self.health.update_session(session);
            if session.has_changed_mode() {
                return Outcome::Ended(Ended::Restart { force_copy: false, reason: "--passive-standby has changed" });
            }
            // Clear the pause only now, because the session's initial checks may pause again.
            if !has_started && session.is_replicating() {
                has_started = true;
                self.health.set_paused(None);
                self.condition.clear(stop).await;
            }
            let handled = tokio::select! {
                () = stop.requested() => return Outcome::Stopped,
                () = self.leadership.lost() => return Outcome::LeadershipLost,
                Some(completion) = tasks.join_next() => {
                    self.on_completion(common_runtime::task::output(completion).await, session, &mut tasks, watches)
                },
                message = next(&mut watches.open.primary), if session.wants_events(Side::Primary) && watches.preparing.primary.is_none() =>
                    self.on_watch_message(Side::Primary, message, session, &mut tasks, watches),
                message = next(&mut watches.open.standby), if session.wants_events(Side::Standby) && watches.preparing.standby.is_none() =>
                    self.on_watch_message(Side::Standby, message, session, &mut tasks, watches),
                _ = tick.tick() => {
                    let now = Instant::now();
                    if now >= head_due {
                        head_due = now + HEAD_INTERVAL;
                        let primary = self.pair.primary.clone();
                        tasks.spawn(async move { Completion::Head { at_ms: now_ms(), identity: primary.identity().await } });
                        if let Some(watched) = session.watched_revision() {
                            let Pair { standby, keys, .. } = self.pair.clone();
                            let seen = session.checkpoint().seen;
                            tasks.spawn(async move { Completion::SeenOutdated(is_record_outdated(&standby, &keys, seen, watched).await) });
                        }
                    }
                    if now >= headroom_due {
                        headroom_due = now + HEADROOM_INTERVAL;
                        let primary = self.pair.primary.clone();
                        let known = self.health.compacted();
                        let checkpoint = session.checkpoint().revision;
                        let key = session.scope().covering_range().start;
                        tasks.spawn(async move {
                            Completion::Headroom(headroom::find_compact_revision(&primary, key, known, checkpoint).await)
                        });
                    }
                    if now >= raft_due {
                        raft_due = now + RAFT_INTERVAL;
                        for side in Side::BOTH {
                            if !std::mem::replace(watches.is_reading_raft.get_mut(side), true) {
                                let etcd = self.pair.etcd(side).clone();
                                tasks.spawn(async move { Completion::Raft(side, etcd.raft_reading().await) });
                            }
                        }
                    }
                    if now >= quota_due {
                        quota_due = now + self.quota.interval(session.checkpoint().phase);
                        let quota = self.quota.clone();
                        let standby = self.pair.standby.clone();
                        tasks.spawn(async move {
                            Completion::Probe(quota.poll(&standby).await.map(|(reason, why)| Outcome::Paused(reason, why)))
                        });
                    }
                    if now >= loop_check_due {
                        loop_check_due = now + LOOP_CHECK_INTERVAL;
                        let pair = self.pair.clone();
                        let health = Arc::clone(self.health);
                        let scope = Arc::clone(&self.skew.scope);
                        tasks.spawn(async move {
                            if let Ok(true) = Box::pin(treats_kubernetes_as_plain_keys(&pair, &scope)).await {
                                let restart = Ended::Restart { force_copy: false, reason: "an etcd now holds Kubernetes data" };
                                return Completion::Probe(Some(Outcome::Ended(restart)));
                            }
                            Completion::Probe(Box::pin(check_primary_role(&pair, &health)).await.map(Outcome::Ended))
                        });
                        if session.checkpoint().phase == Phase::Streaming {
                            if matches!(self.skew.encryption.reload_if_changed(self.encryption_config), Ok(Some(_))) {
                                return Outcome::Ended(Ended::Restart { force_copy: false, reason: "the encryption configuration has changed" });
                            }
                            let upgraded = check_version_skew(self.skew.clone(), self.api_servers.clone(), session.skew().clone());
                            tasks.spawn(async move { Completion::Probe(upgraded.await.map(Outcome::Ended)) });
                        }
                    }
                    if (session.checkpoint().phase == Phase::Streaming || watches.contact.is_stalled())
                        && let Some(txn) = watches.contact.txn_if_due(self.condition.fence)
                    {
                        let standby = self.pair.standby.clone();
                        tasks.spawn(async move {
                            if let Err(failure) = standby.txn(txn).await {
                                debug!(error = %failure, "the last contact with the primary was not recorded");
                            }
                            Completion::ContactWritten
                        });
                    }
                    session.handle(clocks(), Input::Tick).map_err(Outcome::Ended)
                }
            };
            if let Err(outcome) = handled {
                return outcome;
            }
        }
    }

    fn perform(&self, effect: Effect, phase: Phase, tasks: &mut JoinSet<Completion>, watches: &mut Watches) {
        match effect {
            Effect::Read { id, side, request, stream } => {
                let etcd = self.pair.etcd(side).clone();
                let sent =
                    SentRead { id, side, newest: *watches.highest_revision.get(side), is_page: request.limit > 1 };
                let skew = self.skew.clone();
                let streams = watches.range_streams.clone();
                tasks.spawn(async move {
                    let span = info_span!(target: SPANS, "read", side = side.name(), limit = request.limit);
                    let result = match streams.next(&etcd, stream, &request, sent.newest).await {
                        Some(chunk) => Ok(chunk),
                        None => read(&etcd, request, phase != Phase::Streaming).instrument(span).await,
                    };
                    let paused = prepare(&skew, side, result.as_ref().map_or(&[], |page| &page.kvs)).await;
                    Completion::Prepared(paused, Box::new(Completion::Read(sent, result)))
                });
            }
            Effect::Commit { id, txn } => {
                let standby = self.pair.standby.clone();
                let span = info_span!(target: SPANS, "commit", operations = txn.success.len());
                tasks.spawn(async move { Completion::Commit(id, standby.txn(txn).instrument(span).await) });
            }
            Effect::Watch { side, range, from } => {
                if side == Side::Standby {
                    watches.assembler = Some(Assembler::new(from));
                }
                watches.generation += 1;
                let number = watches.generation;
                *watches.current_generation.get_mut(side) = number;
                *watches.preparing.get_mut(side) = None;
                *watches.open.get_mut(side) = None;
                let etcd = self.pair.etcd(side).clone();
                let scope = self.skew.scope.clone();
                tasks.spawn(
                    async move { Completion::Opened(side, number, open(&etcd, side, range, &scope, from).await) },
                );
            }
            Effect::Note(note) => self.notes.log(&note),
        }
    }

    /// Passes a watch message to the session, after [`prepare`] if it needs that.
    fn on_watch_message(
        &self,
        side: Side,
        message: Result<WatchMessage, WatchError>,
        session: &mut Session,
        tasks: &mut JoinSet<Completion>,
        watches: &mut Watches,
    ) -> Result<(), Outcome> {
        if let (Side::Standby, Ok(message), Some(feed), Some(assembler)) =
            (side, &message, self.undo_feed, &mut watches.assembler)
        {
            feed.on_session_message(assembler, message);
        }
        if let (Side::Standby, Ok(WatchMessage::Events { complete, .. })) = (side, &message) {
            watches.is_within_revision = !complete;
        }
        let is_definition = |kv: &KeyValue| side == Side::Primary && crd_name(&self.skew.scope, &kv.key).is_some();
        let changed: Vec<KeyValue> = match &message {
            Ok(WatchMessage::Events { events, .. })
                if self.skew.encryption.needs_kms(values(events)) || values(events).any(is_definition) =>
            {
                values(events).cloned().collect()
            }
            _ => return on_message(session, side, message, watches.open.get_mut(side)).map_err(Outcome::Ended),
        };
        let number = *watches.current_generation.get(side);
        let skew = self.skew.clone();
        *watches.preparing.get_mut(side) = Some(number);
        tasks.spawn(async move {
            let paused = prepare(&skew, side, &changed).await;
            Completion::Prepared(paused, Box::new(Completion::Changes(side, number, message)))
        });
        Ok(())
    }

    fn on_completion(
        &self,
        completion: Completion,
        session: &mut Session,
        tasks: &mut JoinSet<Completion>,
        watches: &mut Watches,
    ) -> Result<(), Outcome> {
        if session.checkpoint().phase != Phase::Streaming
            && matches!(completion, Completion::Read(_, Ok(_)) | Completion::Commit(_, Ok(_)))
        {
            self.health.note_copy_request();
        }
        let input = match completion {
            Completion::Prepared(paused, completion) => {
                for (resource, pause) in paused.map_err(Outcome::Failed)?.0 {
                    session.handle(clocks(), Input::Pause { resource, pause }).map_err(Outcome::Ended)?;
                }
                return self.on_completion(*completion, session, tasks, watches);
            }
            Completion::Changes(side, number, _) if *watches.preparing.get(side) != Some(number) => return Ok(()),
            Completion::Changes(side, _, message) => {
                *watches.preparing.get_mut(side) = None;
                return on_message(session, side, message, watches.open.get_mut(side)).map_err(Outcome::Ended);
            }
            // An older revision means that a retried read may have reached a restored cluster. Chunks of a range stream
            // are exempt, because the stream is checked when it opens.
            Completion::Read(SentRead { newest, .. }, Ok(page)) if page.revision < newest && !page.is_chunk() => {
                let reason = "a cluster returned an older revision than before";
                return Err(Outcome::Ended(Ended::Restart { force_copy: false, reason }));
            }
            Completion::Read(SentRead { id, side, is_page, .. }, result) => {
                let result = match result {
                    Ok(page) => {
                        let newest = watches.highest_revision.get_mut(side);
                        *newest = page.revision.max(*newest);
                        Ok(page)
                    }
                    Err(Error::Compacted { .. }) => Err(ReadFailure::Compacted),
                    Err(Error::MessageTooLarge { .. }) => Err(ReadFailure::TooLarge),
                    Err(Error::Timeout { .. }) if is_page => Err(ReadFailure::TimedOut),
                    Err(error) => return Err(Outcome::Failed(error)),
                };
                Input::Read { id, result }
            }
            Completion::Commit(id, Ok(reply)) => {
                watches.commits.on_success();
                let was_copying = session.checkpoint().phase != Phase::Streaming;
                let revision = reply.revision;
                session.handle(clocks(), Input::Committed { id, reply }).map_err(Outcome::Ended)?;
                if let Some(feed) =
                    self.undo_feed.filter(|_| was_copying && session.checkpoint().phase == Phase::Streaming)
                {
                    feed.begin_at(revision);
                }
                return Ok(());
            }
            Completion::Commit(id, Err(WriteError::NotApplied(Error::RequestTooLarge { .. }))) => {
                Input::CommitTooLarge { id }
            }
            Completion::Commit(id, Err(failure)) => {
                let is_copy = session.checkpoint().phase != Phase::Streaming;
                let (pause, unknown) = watches.commits.on_failure(failure, is_copy).map_err(Outcome::Failed)?;
                tasks.spawn(async move {
                    sleep(pause).await;
                    Completion::CommitFailed(id, unknown)
                });
                return Ok(());
            }
            Completion::CommitFailed(id, unknown) => Input::CommitFailed { id, unknown },
            Completion::Opened(side, number, _) if *watches.current_generation.get(side) != number => return Ok(()),
            Completion::Opened(side, _, Ok(watch)) => {
                *watches.open.get_mut(side) = Some(watch);
                Input::Opened { side }
            }
            Completion::Opened(side, _, Err(WatchError::Compacted { .. })) => Input::WatchCompacted { side },
            Completion::Opened(_, _, Err(WatchError::Client(error))) => return Err(Outcome::Failed(error)),
            Completion::Opened(side, _, Err(error)) => {
                warn!(%error, "the watch cannot be opened");
                Input::WatchClosed { side }
            }
            Completion::Head { at_ms: asked_ms, identity: Ok(identity) } => {
                let newest = &mut watches.highest_revision.primary;
                *newest = identity.revision.max(*newest);
                self.health.update_head(identity.revision);
                let stalled = self.health.is_stalled();
                watches.contact.pending =
                    Some(PrimaryContact { revision: identity.revision, at_ms: now_ms(), stalled });
                Input::PrimaryHead { revision: identity.revision, at_ms: asked_ms }
            }
            Completion::Head { identity: Err(error), .. } => {
                debug!(%error, "cannot read the primary's revision");
                return Ok(());
            }
            Completion::Headroom(compacted) => {
                self.health.update_headroom(compacted);
                return Ok(());
            }
            Completion::SeenOutdated(Ok(true)) => {
                session.request_checkpoint();
                Input::Tick
            }
            // A failed check is repeated in a second.
            Completion::SeenOutdated(_) => return Ok(()),
            Completion::Raft(side, read) => {
                *watches.is_reading_raft.get_mut(side) = false;
                let read = read.inspect_err(|error| debug!(%side, %error, "cannot read the raft status"));
                let Ok(Some(reading)) = read else { return Ok(()) };
                Input::Raft { side, reading }
            }
            Completion::Probe(Some(outcome)) => return Err(outcome),
            Completion::Probe(None) | Completion::ContactWritten => return Ok(()),
        };
        session.handle(clocks(), input).map_err(Outcome::Ended)
    }
}
