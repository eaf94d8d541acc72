//! The recorder that the session and the writer share.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use common_etcd::WatchMessage;
use common_runtime::lock;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_undo_log::{Assembler, Ending, GapReason, Moment, Recorder, Segment};
use tokio::sync::Notify;

/// The uncompressed size at which a segment is written at once.
pub(super) const SEGMENT_BYTES: usize = 1 << 20;

/// The size above which the recorder takes no more events. The writer reads them from the standby's history later.
const UNWRITTEN_BYTES_MAX: usize = 4 << 20;

/// The session's watch counts as absent after this silence. It normally reports progress every second.
const SESSION_SILENCE: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub struct Feed {
    state: Mutex<State>,
    is_space_low: AtomicBool,
    /// Wakes the writer.
    pub(super) changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    recorder: Option<Recorder>,
    /// The replica is stopping, and the log must first be stored up to this revision of the standby.
    flush_until: Option<StandbyRevision>,
    /// The standby's revision at which a new span should begin.
    start: Option<StandbyRevision>,
    /// The last time at which the session's watch continued the recorded history.
    fed_at: Option<Instant>,
}

/// The entries that the recorder has collected.
pub(super) struct Unwritten {
    pub(super) segment: Segment,
    /// The standby's revision after them.
    pub(super) cursor: StandbyRevision,
    pub(super) position: Moment,
    /// See [`Recorder::latest`].
    pub(super) latest: Option<Moment>,
}

impl Feed {
    /// Records a message of the session's watch.
    pub fn on_session_message(&self, assembler: &mut Assembler, message: &WatchMessage) {
        let is_accepted = self.offer(assembler, message);
        lock(&self.state).fed_at = is_accepted.then(Instant::now);
    }

    /// Asks for a span that begins after this revision of the standby, as at the end of a copy.
    pub fn begin_at(&self, revision: StandbyRevision) {
        lock(&self.state).start = Some(revision);
        self.changed.notify_one();
    }

    /// False while the log gives way, because manifests take space too.
    pub fn wants_manifests(&self) -> bool {
        !self.is_space_low.load(Ordering::Relaxed)
    }

    pub(super) fn set_space_low(&self, is_low: bool) {
        self.is_space_low.store(is_low, Ordering::Relaxed);
    }

    /// Records a message of a watch. Returns whether the recorder has everything that the watch has delivered.
    pub(super) fn offer(&self, assembler: &mut Assembler, message: &WatchMessage) -> bool {
        let revisions = match message {
            WatchMessage::Events { events, previous, complete } => assembler.on_events(events, previous, *complete),
            WatchMessage::Progress { revision } => vec![assembler.on_progress(StandbyRevision(*revision))],
        };
        let mut state = lock(&self.state);
        let is_flushing = state.flush_until.is_some();
        let Some(recorder) = state.recorder.as_mut().filter(|recorder| takes_events(recorder)) else { return false };
        let is_whole = revisions.iter().all(|revision| recorder.observe(revision) == Ok(true));
        let has_stopped = recorder.end().is_some() || recorder.checkpoint().is_rewinding();
        if is_flushing || has_stopped || recorder.unwritten_bytes() >= SEGMENT_BYTES {
            self.changed.notify_one();
        }
        is_whole
    }

    /// Replaces the recorder, and drops its unwritten entries.
    pub(super) fn set_recorder(&self, recorder: Option<Recorder>) {
        let mut state = lock(&self.state);
        state.recorder = recorder;
        state.fed_at = None;
    }

    pub(super) fn interrupt(&self, reason: GapReason) {
        lock(&self.state).recorder.iter_mut().for_each(|recorder| recorder.interrupt(reason));
        self.changed.notify_one();
    }

    /// Asks the writer to store the log up to this revision of the standby, and then to return.
    pub(super) fn flush(&self, until: StandbyRevision) {
        let mut state = lock(&self.state);
        state.flush_until = Some(until);
        state.fed_at = None;
        self.changed.notify_one();
    }

    /// Whether the recorder has all that [`Feed::flush`] has asked for.
    pub(super) fn is_flush_due(&self) -> bool {
        let state = lock(&self.state);
        state.flush_until.is_some_and(|until| state.recorder.as_ref().is_none_or(|recorder| recorder.seen() >= until))
    }

    /// Whether a rewind has stopped replication. It stores the rest of the log itself.
    pub(super) fn is_rewinding(&self) -> bool {
        lock(&self.state).recorder.as_ref().is_some_and(|recorder| recorder.checkpoint().is_rewinding())
    }

    /// See [`Recorder::end`].
    pub(super) fn end(&self) -> Option<(Ending, StandbyRevision)> {
        lock(&self.state).recorder.as_ref()?.end()
    }

    pub(super) fn take_start(&self) -> Option<StandbyRevision> {
        lock(&self.state).start.take()
    }

    /// The revision from which the writer must watch the standby itself, if any.
    pub(super) fn watch_needed_from(&self) -> Option<StandbyRevision> {
        let state = lock(&self.state);
        let is_fed = state.fed_at.is_some_and(|at| at.elapsed() < SESSION_SILENCE);
        state.recorder.as_ref().filter(|recorder| !is_fed && takes_events(recorder)).map(|recorder| recorder.seen() + 1)
    }

    pub(super) fn unwritten_bytes(&self) -> usize {
        lock(&self.state).recorder.as_ref().map_or(0, Recorder::unwritten_bytes)
    }

    pub(super) fn take_unwritten(&self) -> Option<Unwritten> {
        let mut state = lock(&self.state);
        let recorder = state.recorder.as_mut()?;
        let (segment, position) = recorder.take_segment();
        Some(Unwritten { segment, cursor: recorder.seen(), position, latest: recorder.latest() })
    }
}

fn takes_events(recorder: &Recorder) -> bool {
    recorder.end().is_none() && recorder.unwritten_bytes() < UNWRITTEN_BYTES_MAX
}
