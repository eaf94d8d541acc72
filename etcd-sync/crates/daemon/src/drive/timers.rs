//! The periodic reads and checks that accompany a session.

use std::sync::Arc;
use std::time::Duration;

use common_etcd::{Error, Identity};
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_core::link::history::RaftReading;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::PrimaryContact;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_pair::cluster::headroom;
use etcd_sync_pair::damage::is_record_outdated;
use etcd_sync_pair::pair::Pair;
use etcd_sync_session::Input;
use futures_util::FutureExt;
use tokio::time::Instant;
use tracing::debug;

use super::{Completion, Driver, LoopState, SessionOutcome, restart};
use crate::probes::{check_primary_role, check_version_skew, treats_kubernetes_as_plain_keys};

const HEAD_INTERVAL: Duration = Duration::from_secs(1);
const HEADROOM_INTERVAL: Duration = Duration::from_secs(15);

/// How often the Raft position of each cluster is read, to detect a restore from a backup.
const RAFT_INTERVAL: Duration = Duration::from_secs(5);

/// How often to check that the primary is not a standby. Two clusters in a replication loop would write forever.
const LOOP_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The result of a periodic task.
pub(super) enum Reading {
    /// The primary's revision, and the time before it was requested.
    Head {
        at_ms: UnixMs,
        identity: Result<Identity, Error>,
    },
    Headroom(Option<PrimaryRevision>),
    /// Whether the checkpoint's `seen` is outdated.
    SeenOutdated(Result<bool, Error>),
    Raft(Side, Result<Option<RaftReading>, Error>),
    /// The result of a periodic check, which may end the session.
    Probe(Option<SessionOutcome>),
    /// The attempt to record the last contact with the primary has ended. Failures are not retried.
    ContactWritten,
}

/// The time at which each periodic task runs next.
pub(super) struct Schedule {
    head: Instant,
    headroom: Instant,
    raft: Instant,
    quota: Instant,
    loop_check: Instant,
}

impl Schedule {
    pub(super) fn new() -> Schedule {
        let now = Instant::now();
        Schedule {
            head: now,
            headroom: now + HEAD_INTERVAL,
            raft: now + RAFT_INTERVAL,
            quota: now,
            loop_check: now + LOOP_CHECK_INTERVAL,
        }
    }
}

impl Driver<'_> {
    /// Starts the tasks that are due, and lets the session see the time.
    pub(super) fn on_tick(&self, schedule: &mut Schedule, state: &mut LoopState<'_>) -> Result<(), SessionOutcome> {
        if take_turn(&mut schedule.head, HEAD_INTERVAL) {
            self.read_positions(state);
        }
        if take_turn(&mut schedule.headroom, HEADROOM_INTERVAL) {
            self.read_headroom(state);
        }
        if take_turn(&mut schedule.raft, RAFT_INTERVAL) {
            self.read_raft(state);
        }
        if take_turn(&mut schedule.quota, self.quota.interval(state.session.checkpoint().phase)) {
            self.check_quota(state);
        }
        if take_turn(&mut schedule.loop_check, LOOP_CHECK_INTERVAL) {
            self.check_clusters(state)?;
        }
        self.record_contact(state);
        state.handle(Input::Tick)
    }

    pub(super) fn on_reading(&self, reading: Reading, state: &mut LoopState<'_>) -> Result<(), SessionOutcome> {
        let LoopState { session, watches, .. } = state;
        let input = match reading {
            Reading::Head { at_ms: asked_ms, identity: Ok(identity) } => {
                let newest = &mut watches.highest_revision.primary;
                *newest = identity.revision.max(*newest);
                self.health.update_head(PrimaryRevision(identity.revision));
                let stalled = self.health.is_stalled();
                watches.contact.pending =
                    Some(PrimaryContact { revision: PrimaryRevision(identity.revision), at_ms: now_ms(), stalled });
                Input::PrimaryHead { revision: PrimaryRevision(identity.revision), at_ms: asked_ms }
            }
            Reading::Head { identity: Err(error), .. } => {
                debug!(%error, "cannot read the primary's revision");
                return Ok(());
            }
            Reading::Headroom(compacted) => {
                self.health.update_headroom(compacted);
                return Ok(());
            }
            Reading::SeenOutdated(Ok(true)) => {
                session.request_checkpoint();
                Input::Tick
            }
            // A failed check is repeated in a second.
            Reading::SeenOutdated(_) => return Ok(()),
            Reading::Raft(side, read) => {
                *watches.is_reading_raft.get_mut(side) = false;
                let read = read.inspect_err(|error| debug!(%side, %error, "cannot read the raft status"));
                let Ok(Some(reading)) = read else { return Ok(()) };
                Input::Raft { side, reading }
            }
            Reading::Probe(Some(outcome)) => return Err(outcome),
            Reading::Probe(None) | Reading::ContactWritten => return Ok(()),
        };
        state.handle(input)
    }

    /// Reads the primary's revision, and whether the checkpoint lags behind the standby's.
    fn read_positions(&self, state: &mut LoopState<'_>) {
        let Pair { primary, standby, keys } = self.pair.clone();
        spawn(state, async move { Reading::Head { at_ms: now_ms(), identity: primary.identity().await } });
        if let Some(watched) = state.session.watched_revision() {
            let seen = state.session.checkpoint().seen;
            spawn(
                state,
                async move { Reading::SeenOutdated(is_record_outdated(&standby, &keys, seen, watched).await) },
            );
        }
    }

    fn read_headroom(&self, state: &mut LoopState<'_>) {
        let primary = self.pair.primary.clone();
        let known = self.health.read(|state| state.compacted);
        let checkpoint = state.session.checkpoint().revision;
        let key = state.session.scope().covering_range().start;
        spawn(state, async move {
            Reading::Headroom(
                headroom::find_compact_revision(&primary, key, known.get(), checkpoint.get())
                    .await
                    .map(PrimaryRevision),
            )
        });
    }

    fn read_raft(&self, state: &mut LoopState<'_>) {
        for side in Side::BOTH {
            if !std::mem::replace(state.watches.is_reading_raft.get_mut(side), true) {
                let etcd = self.pair.etcd(side).clone();
                spawn(state, async move { Reading::Raft(side, etcd.raft_reading().await) });
            }
        }
    }

    fn check_quota(&self, state: &mut LoopState<'_>) {
        let quota = self.quota.clone();
        let standby = self.pair.standby.clone();
        spawn(state, async move {
            Reading::Probe(quota.poll(&standby).await.map(|(reason, why)| SessionOutcome::Paused(reason, why)))
        });
    }

    /// Checks the primary's role, and the properties of the clusters on which the session was planned.
    fn check_clusters(&self, state: &mut LoopState<'_>) -> Result<(), SessionOutcome> {
        let pair = self.pair.clone();
        let health = Arc::clone(self.health);
        let scope = Arc::clone(&self.skew.scope);
        spawn(state, async move {
            if let Ok(true) = Box::pin(treats_kubernetes_as_plain_keys(&pair, &scope)).await {
                return Reading::Probe(Some(restart("an etcd now holds Kubernetes data")));
            }
            Reading::Probe(Box::pin(check_primary_role(&pair, &health)).await.map(SessionOutcome::Ended))
        });
        if !state.is_streaming() {
            return Ok(());
        }
        if matches!(self.skew.encryption.reload_if_changed(self.encryption_config), Ok(Some(_))) {
            return Err(restart("the encryption configuration has changed"));
        }
        let upgraded = check_version_skew(self.skew.clone(), self.api_servers.clone(), state.session.skew().clone());
        spawn(state, async move { Reading::Probe(upgraded.await.map(SessionOutcome::Ended)) });
        Ok(())
    }

    /// Stores the last contact with the primary, if no commit has carried it for a while.
    fn record_contact(&self, state: &mut LoopState<'_>) {
        if (state.is_streaming() || state.watches.contact.is_stalled())
            && let Some(txn) = state.watches.contact.txn_if_due(self.condition.fence)
        {
            let standby = self.pair.standby.clone();
            spawn(state, async move {
                if let Err(failure) = standby.txn(txn).await {
                    debug!(error = %failure, "the last contact with the primary was not recorded");
                }
                Reading::ContactWritten
            });
        }
    }
}

/// Returns whether a task is due, and if so, schedules its next turn.
fn take_turn(due: &mut Instant, interval: Duration) -> bool {
    let now = Instant::now();
    let is_due = now >= *due;
    if is_due {
        *due = now + interval;
    }
    is_due
}

fn spawn(state: &mut LoopState<'_>, task: impl Future<Output = Reading> + Send + 'static) {
    state.tasks.spawn(task.map(Completion::Timer));
}
