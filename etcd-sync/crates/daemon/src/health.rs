//! The state of this replica and the link, for `/readyz`, `/metrics`, the progress display and the log.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use common_runtime::lock;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::state::{Phase, STALLED_MS};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::situation::AdviceReport;
use etcd_sync_pair::lag::Lag;
use etcd_sync_session::{Session, Stats};
use etcd_sync_undo_log::Reach;
use tokio::sync::Notify;

use super::stall::LastProgress;

#[derive(Debug)]
pub struct Health {
    state: Mutex<State>,
    pause_changed: Notify,
    ready_lag: Duration,
    /// Origin of the relative times in `state`.
    began: Instant,
}

/// The state, of which [`Health::read`] gives a consistent view.
#[derive(Debug, Default)]
pub struct State {
    pub role: Role,
    /// The label and the message of the current pause.
    pub paused: Option<(&'static str, String)>,
    /// Advice on how to end the pause; `None` until both clusters have been read.
    pub advice: Option<AdviceReport>,
    /// Why the source is no longer the primary.
    pub demoted_source: Option<String>,
    /// This cluster serves users, and the other is its standby.
    is_serving_users: bool,
    /// `None` before the first session.
    pub phase: Option<Phase>,
    pub checkpoint: PrimaryRevision,
    last_progress: LastProgress,
    lag: Lag,
    /// The age of the process at the last reading of the primary's revision.
    last_contact: Duration,
    /// The primary's compact revision, as far as it is known.
    pub compacted: PrimaryRevision,
    headroom_known: bool,
    pub paused_kinds: Paused,
    /// Number of kinds that the standby's API server cannot read, or `None` if not checked since the last copy.
    pub unreadable: Option<u64>,
    /// Number of holds that this replica keeps, or `None` if unknown.
    pub holds: Option<u64>,
    /// `None` unless this replica has kept an undo log.
    pub rewind: Option<Reach>,
    /// Totals of all previous sessions.
    past_sessions_stats: Stats,
    pub current: Stats,
}

/// The replica's state in the leader election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    #[default]
    Starting,
    /// Another replica is the leader.
    Candidate,
    Leader,
}

impl Health {
    /// Creates the state of a replica that, as leader, is ready while its lag is at most `ready_lag`.
    pub fn new(ready_lag: Duration) -> Self {
        Health { state: Mutex::default(), pause_changed: Notify::new(), ready_lag, began: Instant::now() }
    }

    pub fn set_role(&self, role: Role) {
        let mut state = lock(&self.state);
        state.role = role;
        state.last_progress.reset(self.began.elapsed());
        if role != Role::Leader {
            state.phase = None;
            state.paused = None;
            state.paused_kinds = Paused::default();
            state.lag.reset();
            // Reset the gauges that only a leader tracks.
            let Stats { local_keys, lost, repeatedly_deleted, copied, damaged, contested, .. } = &mut state.current;
            (*local_keys, *lost, *repeatedly_deleted, *copied) = Default::default();
            (*damaged, *contested) = Default::default();
        }
    }

    pub fn set_paused(&self, reason: Option<(&'static str, String)>) {
        let mut state = lock(&self.state);
        if state.paused.is_some() {
            state.last_progress.reset(self.began.elapsed());
        }
        if state.paused != reason {
            state.advice = None;
            self.pause_changed.notify_one();
        }
        state.paused = reason;
        state.is_serving_users = false;
    }

    /// Waits until a pause begins, changes or ends.
    pub(crate) async fn pause_changed(&self) {
        self.pause_changed.notified().await;
    }

    /// Records that this cluster serves users and the other is its standby. Returns the previous state.
    pub fn set_serving(&self) -> bool {
        let mut state = lock(&self.state);
        state.paused = None;
        std::mem::replace(&mut state.is_serving_users, true)
    }

    /// Adds the last session's counters to the totals, and resets them.
    pub fn begin_session(&self) {
        let mut state = lock(&self.state);
        state.is_serving_users = false;
        state.last_progress.on_session();
        let current = std::mem::take(&mut state.current);
        add_counters(&mut state.past_sessions_stats, &current);
    }

    pub fn update_session(&self, session: &Session) {
        let mut state = lock(&self.state);
        let checkpoint = session.checkpoint();
        let stats = session.stats();
        state.phase = Some(checkpoint.phase);
        state.checkpoint = checkpoint.revision;
        let applied = match checkpoint.phase {
            Phase::Streaming if session.is_idle() => stats.received_revision.max(checkpoint.revision),
            Phase::Streaming => checkpoint.revision,
            Phase::FirstSync | Phase::Resync => PrimaryRevision::ZERO,
        };
        state.lag.record_applied(applied);
        let now = self.began.elapsed();
        match checkpoint.phase {
            Phase::Streaming if state.lag.revisions() == Some(0) => state.last_progress.reset(now),
            Phase::Streaming => state.last_progress.on_stream(now, applied),
            Phase::FirstSync | Phase::Resync => state.last_progress.on_copy(now, stats.copied.0),
        }
        state.current.clone_from(stats);
        if state.paused_kinds != session.skew().paused {
            state.paused_kinds = session.skew().paused.clone();
        }
    }

    /// Records that a copy has finished a read or a commit.
    pub fn note_copy_request(&self) {
        lock(&self.state).last_progress.on_copy_request(self.began.elapsed());
    }

    /// Records the primary's current revision.
    pub fn update_head(&self, revision: PrimaryRevision) {
        let now = self.began.elapsed();
        let mut state = lock(&self.state);
        state.lag.record_head(now, revision);
        state.last_contact = now;
    }

    /// The time since the last reading of the primary's revision, or else since the start.
    pub fn contact_age(&self) -> Duration {
        self.began.elapsed().saturating_sub(lock(&self.state).last_contact)
    }

    /// Whether a backlog or a copy has made no progress for [`STALLED_MS`].
    pub fn is_stalled(&self) -> bool {
        lock(&self.state).last_progress.age(self.began.elapsed()) > Duration::from_millis(STALLED_MS)
    }

    /// Records the primary's compact revision, or `None` if it cannot be read.
    pub fn update_headroom(&self, compacted: Option<PrimaryRevision>) {
        let mut state = lock(&self.state);
        state.headroom_known = compacted.is_some();
        if let Some(compacted) = compacted {
            state.compacted = compacted;
        }
    }

    /// The age of the oldest unapplied revision in `state`, which belongs to this replica.
    pub fn lag(&self, state: &State) -> Option<Duration> {
        state.lag_revisions().and_then(|_| state.lag.time(self.began.elapsed()))
    }

    /// The message of `/readyz`, as an error if the replica is not ready. With `allow_copy`, a running copy is ready.
    pub fn readiness(&self, allow_copy: bool) -> Result<String, String> {
        let state = lock(&self.state);
        match state.readiness(self.lag(&state), self.ready_lag) {
            Err(how) if allow_copy && state.paused.is_none() && state.has_copy() => Ok(how),
            readiness => readiness,
        }
    }

    pub fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&lock(&self.state))
    }

    /// Changes a field on which no other one depends.
    pub fn set<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut lock(&self.state))
    }
}

impl State {
    /// Whether the leader streams, and is not paused.
    pub fn is_streaming(&self) -> bool {
        self.phase == Some(Phase::Streaming) && self.paused.is_none()
    }

    /// Whether a first sync or a resync is unfinished.
    pub fn has_copy(&self) -> bool {
        matches!(self.phase, Some(Phase::FirstSync | Phase::Resync))
    }

    /// Revisions of the primary not applied yet; `None` while unknown.
    pub fn lag_revisions(&self) -> Option<u64> {
        self.lag.revisions().filter(|_| self.phase == Some(Phase::Streaming))
    }

    /// Revisions and estimated time until compaction passes the checkpoint. The time is `None` if the primary is idle.
    pub fn headroom(&self) -> Option<(u64, Option<Duration>)> {
        let is_known = self.phase == Some(Phase::Streaming) && self.headroom_known;
        is_known.then(|| self.lag.headroom(self.compacted, self.checkpoint))
    }

    /// The counters since the process began, with the gauges of the current session.
    pub fn totals(&self) -> Stats {
        let mut totals = self.current.clone();
        add_counters(&mut totals, &self.past_sessions_stats);
        totals
    }

    fn readiness(&self, lag: Option<Duration>, lag_max: Duration) -> Result<String, String> {
        if let Some((_, reason)) = &self.paused {
            return Err(reason.clone());
        }
        if self.is_serving_users {
            return Ok("waiting: this cluster serves users, and the other one is its standby".into());
        }
        match (self.role, self.phase) {
            (Role::Starting, _) => Err("connecting".into()),
            (Role::Candidate, _) => Ok("standing by: another replica is the leader".into()),
            (Role::Leader, None) => Err("about to start".into()),
            (Role::Leader, Some(Phase::Streaming)) => match lag {
                None => Err("catching up with the primary".into()),
                Some(lag) if lag > lag_max => Err(format!("{} s behind the primary", lag.as_secs())),
                Some(_) if self.paused_kinds.has_unreadable_resource() => {
                    Err(self.paused_kinds.lines().collect::<Vec<_>>().join("; "))
                }
                Some(_) => self.ready_when_caught_up(),
            },
            (Role::Leader, Some(phase)) => {
                let (done, total) = self.current.copied;
                Err(format!("{} in progress: {done} of {total} keys", phase.name()))
            }
        }
    }

    /// Readiness of a leader that has caught up. Fails if the primary was demoted or repairs are pending.
    fn ready_when_caught_up(&self) -> Result<String, String> {
        if let Some(reason) = &self.demoted_source {
            return Err(reason.clone());
        }
        let Stats { damaged, contested, .. } = &self.current;
        if damaged.total() > 0 {
            return Err(format!(
                "caught up with the primary, but keys that were deleted or changed on the standby are not repaired \
                 yet: {damaged}"
            ));
        }
        Ok(match contested.total() {
            0 => "caught up with the primary".into(),
            _ => format!(
                "caught up with the primary; repair is delayed for keys that keep changing on the standby: {contested}"
            ),
        })
    }
}

fn add_counters(to: &mut Stats, from: &Stats) {
    for (reason, count) in &from.skipped {
        *to.skipped.entry(reason).or_default() += count;
    }
    to.events += from.events;
    to.transactions += from.transactions;
    to.puts += from.puts;
    to.deletes += from.deletes;
    to.bytes += from.bytes;
    to.too_large += from.too_large;
    to.undecodable += from.undecodable;
    to.repaired_deletions += from.repaired_deletions;
    to.repaired_edits += from.repaired_edits;
    to.kept_local += from.kept_local;
    to.unknown_origin += from.unknown_origin;
}
