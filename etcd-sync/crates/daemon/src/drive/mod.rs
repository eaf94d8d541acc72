//! The I/O loop of a session: performs its effects and feeds the results back. Each source of events has a module.

mod requests;
mod timers;
mod watches;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use common_etcd::Error;
use common_etcd::election::Leadership;
use common_runtime::{Shutdown, task};
use etcd_sync_config::ApiServers;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::Phase;
use etcd_sync_pair::copy::skew::SkewReader;
use etcd_sync_pair::pair::Pair;
use etcd_sync_session::{CarryOver, Ended, Input, Session, SessionRefusal};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use self::requests::Response;
use self::timers::{Reading, Schedule};
use self::watches::{WatchEvent, on_watch_event};
use crate::condition::ConditionKey;
use crate::default_objects::DefaultObjectTracker;
use crate::health::Health;
use crate::leased_keys::LeasedKeyTracker;
use crate::notes::NoteLimit;
use crate::quota::QuotaReserve;
use crate::repair::InheritedWatch;
use crate::time::clocks;
use crate::undo_log::Feed;
use crate::watch::{Watches, next};

const TICK: Duration = Duration::from_millis(100);

/// Why a session is over.
#[derive(Debug)]
pub enum SessionOutcome {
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

impl From<Error> for SessionOutcome {
    fn from(error: Error) -> Self {
        SessionOutcome::Failed(error)
    }
}

impl From<SessionRefusal> for SessionOutcome {
    fn from(refusal: SessionRefusal) -> Self {
        SessionOutcome::Ended(Ended::Refused(refusal))
    }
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
    pub(super) quota: &'a QuotaReserve,
    /// `None` if the link has no undo log.
    pub(super) undo_feed: Option<&'a Feed>,
    pub(super) leased_keys: &'a LeasedKeyTracker,
    pub(super) default_objects: &'a DefaultObjectTracker,
}

/// The state that the handlers of all events change.
struct LoopState<'a> {
    session: &'a mut Session,
    /// The requests in flight.
    tasks: JoinSet<Completion>,
    watches: &'a mut Watches,
}

/// The result of a task.
enum Completion {
    Request(Response),
    Watch(WatchEvent),
    Timer(Reading),
    /// A result that has passed through [`prepare`](crate::probes::prepare), with the CRDs in it that must not be written.
    Prepared(Result<Paused, Error>, Box<Completion>),
}

impl Driver<'_> {
    /// Runs the session to its end. Transactions in flight are then abandoned; the next session reads from the
    /// checkpoint whether they were applied.
    pub async fn run(
        &self,
        mut session: Session,
        stop: &mut Shutdown,
    ) -> (SessionOutcome, Phase, CarryOver, Option<InheritedWatch>) {
        let mut watches = Watches::default();
        let mut state = LoopState { session: &mut session, tasks: JoinSet::new(), watches: &mut watches };
        let outcome = self.run_event_loop(&mut state, stop).await;
        drop(state);
        self.health.update_session(&session);
        (outcome, session.checkpoint().phase, session.carried(), watches.into_inherited(&session))
    }

    async fn run_event_loop(&self, state: &mut LoopState<'_>, stop: &mut Shutdown) -> SessionOutcome {
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut schedule = Schedule::new();
        let mut has_started = false;
        loop {
            if let Err(outcome) = self.perform_effects(state).await {
                return outcome;
            }
            let LoopState { session, tasks, watches } = state;
            self.health.update_session(session);
            if session.has_placed_objects() {
                return restart("the standby's guards change");
            }
            // Clear the pause only now, because the session's initial checks may pause again.
            if !has_started && session.is_replicating() {
                has_started = true;
                self.health.set_paused(None);
                self.condition.clear(stop).await;
            }
            let wants_primary = session.wants_events(Side::Primary) && watches.preparing.primary.is_none();
            let wants_standby = session.wants_events(Side::Standby) && watches.preparing.standby.is_none();
            let handled = tokio::select! {
                () = stop.requested() => Err(SessionOutcome::Stopped),
                () = self.leadership.lost() => Err(SessionOutcome::LeadershipLost),
                Some(completion) = tasks.join_next() => self.on_completion(task::output(completion).await, state),
                message = next(&mut watches.open.primary), if wants_primary => {
                    self.on_watch_message(Side::Primary, message, state)
                }
                message = next(&mut watches.open.standby), if wants_standby => {
                    self.on_watch_message(Side::Standby, message, state)
                }
                _ = tick.tick() => self.on_tick(&mut schedule, state),
            };
            if let Err(outcome) = handled {
                return outcome;
            }
        }
    }

    fn on_completion(&self, completion: Completion, state: &mut LoopState<'_>) -> Result<(), SessionOutcome> {
        match completion {
            Completion::Prepared(paused, completion) => {
                for (resource, pause) in paused?.0 {
                    state.handle(Input::Pause { resource, pause })?;
                }
                self.on_completion(*completion, state)
            }
            Completion::Request(response) => self.on_response(response, state),
            Completion::Watch(event) => on_watch_event(event, state),
            Completion::Timer(reading) => self.on_reading(reading, state),
        }
    }
}

impl LoopState<'_> {
    fn handle(&mut self, input: Input) -> Result<(), SessionOutcome> {
        self.session.handle(clocks(), input).map_err(SessionOutcome::Ended)
    }

    fn is_streaming(&self) -> bool {
        self.session.checkpoint().phase == Phase::Streaming
    }
}

pub(super) fn restart(reason: &'static str) -> SessionOutcome {
    SessionOutcome::Ended(Ended::Restart { force_copy: false, reason })
}
