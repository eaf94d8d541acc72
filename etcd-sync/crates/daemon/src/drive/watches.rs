//! Opens the watches of a session, and passes on their messages.

use common_etcd::{Watch, WatchError, WatchMessage};
use common_kms::values;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::content::crd_name;
use etcd_sync_session::Input;
use etcd_sync_undo_log::Assembler;
use tracing::warn;

use super::{Completion, Driver, LoopState, SessionOutcome};
use crate::probes::prepare;
use crate::retry::open;
use crate::watch::on_message;

/// The end of a task that belongs to one generation of a side's watch.
pub(super) enum WatchEvent {
    Opened(Side, u64, Result<Watch, WatchError>),
    /// A message that had to pass through [`prepare`].
    Prepared(Side, u64, Result<WatchMessage, WatchError>),
}

impl Driver<'_> {
    /// Replaces the watch of one side.
    pub(super) fn open_watch(&self, side: Side, range: KeyRange, from: Revision, state: &mut LoopState<'_>) {
        let LoopState { tasks, watches, .. } = state;
        match side {
            Side::Primary => {
                self.leased_keys.on_watch(from);
                self.default_objects.on_watch();
            }
            Side::Standby => watches.assembler = Some(Assembler::new(StandbyRevision(from))),
        }
        watches.generation += 1;
        let number = watches.generation;
        *watches.current_generation.get_mut(side) = number;
        *watches.preparing.get_mut(side) = None;
        *watches.open.get_mut(side) = None;
        let etcd = self.pair.etcd(side).clone();
        let scope = self.skew.scope.clone();
        tasks.spawn(async move {
            Completion::Watch(WatchEvent::Opened(side, number, open(&etcd, side, range, &scope, from).await))
        });
    }

    /// Passes a watch message to the session, after [`prepare`] if it needs that.
    pub(super) fn on_watch_message(
        &self,
        side: Side,
        message: Result<WatchMessage, WatchError>,
        state: &mut LoopState<'_>,
    ) -> Result<(), SessionOutcome> {
        let LoopState { session, tasks, watches } = state;
        if let (Side::Standby, Ok(message), Some(feed), Some(assembler)) =
            (side, &message, self.undo_feed, &mut watches.assembler)
        {
            feed.on_session_message(assembler, message);
        }
        if let (Side::Primary, Ok(message)) = (side, &message) {
            self.leased_keys.on_message(message);
            self.default_objects.on_message(message);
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
            _ => return on_message(session, side, message, watches.open.get_mut(side)).map_err(SessionOutcome::Ended),
        };
        let number = *watches.current_generation.get(side);
        let skew = self.skew.clone();
        *watches.preparing.get_mut(side) = Some(number);
        tasks.spawn(async move {
            let paused = prepare(&skew, side, &changed).await;
            Completion::Prepared(paused, Box::new(Completion::Watch(WatchEvent::Prepared(side, number, message))))
        });
        Ok(())
    }
}

/// Passes an event to the session, unless its watch has been replaced.
pub(super) fn on_watch_event(event: WatchEvent, state: &mut LoopState<'_>) -> Result<(), SessionOutcome> {
    let LoopState { session, watches, .. } = state;
    let input = match event {
        WatchEvent::Prepared(side, number, _) if *watches.preparing.get(side) != Some(number) => return Ok(()),
        WatchEvent::Prepared(side, _, message) => {
            *watches.preparing.get_mut(side) = None;
            return on_message(session, side, message, watches.open.get_mut(side)).map_err(SessionOutcome::Ended);
        }
        WatchEvent::Opened(side, number, _) if *watches.current_generation.get(side) != number => return Ok(()),
        WatchEvent::Opened(side, _, Ok(watch)) => {
            *watches.open.get_mut(side) = Some(watch);
            Input::Opened { side }
        }
        WatchEvent::Opened(side, _, Err(WatchError::Compacted { .. })) => Input::WatchCompacted { side },
        WatchEvent::Opened(_, _, Err(WatchError::Client(error))) => return Err(SessionOutcome::Failed(error)),
        WatchEvent::Opened(side, _, Err(error)) => {
            warn!(%error, "the watch cannot be opened");
            Input::WatchClosed { side }
        }
    };
    state.handle(input)
}
