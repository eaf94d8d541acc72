//! The state of this replica and the link, for `/readyz`, `/metrics`, the progress display and the log.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::state::{Phase, STALLED_MS};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::situation::AdviceReport;
use etcd_sync_pair::lag::Lag;
use etcd_sync_session::{Session, Stats};
use etcd_sync_undo_log::Reach;
use tokio::sync::Notify;

use self::Readiness::{NotReady, Ready};
use super::stall::LastProgress;

#[derive(Debug)]
pub struct Health {
    state: Mutex<State>,
    pause_changed: Notify,
    ready_lag: Duration,
    /// Origin of the relative times in `state`.
    began: Instant,
}

#[derive(Debug, Default)]
struct State {
    role: Role,
    paused: Option<(&'static str, String)>,
    /// Advice on how to end the pause; `None` until both clusters have been read.
    advice: Option<AdviceReport>,
    /// Why the source is no longer the primary.
    demoted_source: Option<String>,
    /// This cluster serves users, and the other is its standby.
    is_serving_users: bool,
    phase: Option<Phase>,
    checkpoint: PrimaryRevision,
    last_progress: LastProgress,
    lag: Lag,
    /// The age of the process at the last reading of the primary's revision.
    last_contact: Duration,
    compacted: PrimaryRevision,
    headroom_known: bool,
    paused_kinds: Paused,
    unreadable: Option<u64>,
    holds: Option<u64>,
    rewind: Option<Reach>,
    /// Totals of all previous sessions.
    past_sessions_stats: Stats,
    current: Stats,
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

/// A consistent copy of the health state.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub role: Role,
    /// The label and the message of the current pause.
    pub paused: Option<(&'static str, String)>,
    /// `None` before the first session.
    pub phase: Option<Phase>,
    pub checkpoint: PrimaryRevision,
    /// Revisions of the primary not applied yet; `None` while unknown.
    pub lag_revisions: Option<u64>,
    /// Age of the oldest unapplied revision.
    pub lag: Option<Duration>,
    /// Revisions and estimated time until compaction passes the checkpoint. The time is `None` if the primary is idle.
    pub headroom: Option<(u64, Option<Duration>)>,
    /// Number of kinds that the standby's API server cannot read, or `None` if not checked since the last copy.
    pub unreadable: Option<u64>,
    /// Number of holds that this replica keeps, or `None` if unknown.
    pub holds: Option<u64>,
    pub paused_kinds: Paused,
    /// `None` unless this replica keeps an undo log.
    pub rewind: Option<Reach>,
    /// Counters since the process began.
    pub totals: Stats,
    /// Copied and total keys of the current copy.
    pub copied: (u64, u64),
    pub is_copying: bool,
    pub readiness: Readiness,
}

impl Health {
    /// Creates the state of a replica that, as leader, is ready while its lag is at most `ready_lag`.
    pub fn new(ready_lag: Duration) -> Self {
        Health { state: Mutex::default(), pause_changed: Notify::new(), ready_lag, began: Instant::now() }
    }

    pub fn set_role(&self, role: Role) {
        let mut state = self.lock();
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
        let mut state = self.lock();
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

    pub(crate) fn set_advice(&self, advice: Option<AdviceReport>) {
        self.lock().advice = advice;
    }

    /// Advice on how to end the current pause; `None` until both clusters have been read.
    pub(crate) fn advice(&self) -> Option<AdviceReport> {
        let state = self.lock();
        state.paused.as_ref().and(state.advice.clone())
    }

    /// Records that this cluster serves users and the other is its standby. Returns the previous state.
    pub fn set_serving(&self) -> bool {
        let mut state = self.lock();
        state.paused = None;
        std::mem::replace(&mut state.is_serving_users, true)
    }

    /// Sets the reason why the source is no longer the primary, and returns the previous reason.
    pub fn set_demoted_source(&self, reason: Option<String>) -> Option<String> {
        std::mem::replace(&mut self.lock().demoted_source, reason)
    }

    /// Adds the last session's counters to the totals, and resets them.
    pub fn begin_session(&self) {
        let mut state = self.lock();
        state.is_serving_users = false;
        state.last_progress.on_session();
        let current = std::mem::take(&mut state.current);
        add_counters(&mut state.past_sessions_stats, &current);
    }

    pub fn update_session(&self, session: &Session) {
        let mut state = self.lock();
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
        self.lock().last_progress.on_copy_request(self.began.elapsed());
    }

    /// Records the primary's current revision.
    pub fn update_head(&self, revision: PrimaryRevision) {
        let now = self.began.elapsed();
        let mut state = self.lock();
        state.lag.record_head(now, revision);
        state.last_contact = now;
    }

    /// The time since the last reading of the primary's revision, or else since the start.
    pub fn contact_age(&self) -> Duration {
        self.began.elapsed().saturating_sub(self.lock().last_contact)
    }

    /// Whether a backlog or a copy has made no progress for [`STALLED_MS`].
    pub fn is_stalled(&self) -> bool {
        self.lock().last_progress.age(self.began.elapsed()) > Duration::from_millis(STALLED_MS)
    }

    /// The primary's compact revision, as far as it is known.
    pub fn compacted(&self) -> PrimaryRevision {
        self.lock().compacted
    }

    /// Records the primary's compact revision, or `None` if it cannot be read.
    pub fn update_headroom(&self, compacted: Option<PrimaryRevision>) {
        let mut state = self.lock();
        state.headroom_known = compacted.is_some();
        if let Some(compacted) = compacted {
            state.compacted = compacted;
        }
    }

    /// Records how many kinds the standby's API server cannot read, or `None` if unknown.
    pub fn set_unreadable(&self, kinds: Option<u64>) {
        self.lock().unreadable = kinds;
    }

    pub fn set_holds(&self, holds: Option<u64>) {
        self.lock().holds = holds;
    }

    pub(crate) fn set_rewind(&self, reach: Option<Reach>) {
        self.lock().rewind = reach;
    }

    pub fn snapshot(&self) -> Snapshot {
        let state = self.lock();
        // The gauges are those of the current session.
        let mut totals = state.current.clone();
        add_counters(&mut totals, &state.past_sessions_stats);
        let streaming = state.phase == Some(Phase::Streaming);
        let lag_revisions = state.lag.revisions().filter(|_| streaming);
        let lag = lag_revisions.and_then(|_| state.lag.time(self.began.elapsed()));
        Snapshot {
            role: state.role,
            paused: state.paused.clone(),
            phase: state.phase,
            checkpoint: state.checkpoint,
            lag_revisions,
            lag,
            headroom: (streaming && state.headroom_known)
                .then(|| state.lag.headroom(state.compacted, state.checkpoint)),
            unreadable: state.unreadable,
            holds: state.holds,
            paused_kinds: state.paused_kinds.clone(),
            rewind: state.rewind.clone().filter(|_| state.role == Role::Leader),
            totals,
            copied: state.current.copied,
            is_copying: state.paused.is_none() && matches!(state.phase, Some(Phase::FirstSync | Phase::Resync)),
            readiness: state.readiness(lag, self.ready_lag),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Ignore poisoning: no code panics under this lock, and a half-written gauge would do no harm.
        self.state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

/// The answer of `/readyz`, with its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    Ready(String),
    NotReady(String),
}

impl State {
    fn readiness(&self, lag: Option<Duration>, lag_max: Duration) -> Readiness {
        if let Some((_, reason)) = &self.paused {
            return NotReady(reason.clone());
        }
        if self.is_serving_users {
            return Ready("waiting: this cluster serves users, and the other one is its standby".into());
        }
        match (self.role, self.phase) {
            (Role::Starting, _) => NotReady("connecting".into()),
            (Role::Candidate, _) => Ready("standing by: another replica is the leader".into()),
            (Role::Leader, None) => NotReady("about to start".into()),
            (Role::Leader, Some(Phase::Streaming)) => match lag {
                None => NotReady("catching up with the primary".into()),
                Some(lag) if lag > lag_max => NotReady(format!("{} s behind the primary", lag.as_secs())),
                Some(_) if self.paused_kinds.has_unreadable_resource() => {
                    NotReady(self.paused_kinds.lines().collect::<Vec<_>>().join("; "))
                }
                Some(_) => self.ready_when_caught_up(),
            },
            (Role::Leader, Some(phase)) => {
                let (done, total) = self.current.copied;
                NotReady(format!("{} in progress: {done} of {total} keys", phase.name()))
            }
        }
    }

    /// Readiness of a leader that has caught up. Fails if the primary was demoted or repairs are pending.
    fn ready_when_caught_up(&self) -> Readiness {
        if let Some(reason) = &self.demoted_source {
            return NotReady(reason.clone());
        }
        let Stats { damaged, contested, .. } = &self.current;
        if damaged.total() > 0 {
            return NotReady(format!(
                "caught up with the primary, but keys that were deleted or changed on the standby are not repaired \
                 yet: {damaged}"
            ));
        }
        Ready(match contested.total() {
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

impl Role {
    pub const ALL: [Role; 3] = [Role::Starting, Role::Candidate, Role::Leader];

    /// The name in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Role::Starting => "starting",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
        }
    }
}
