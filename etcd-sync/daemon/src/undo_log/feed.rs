//! The recorder that the session and the writer share.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use common_etcd::WatchMessage;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_undo_log::{Assembler, GapReason, Moment, Recorder, Segment};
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
    /// The reason why the recorder has stopped.
    gap: Option<GapReason>,
    /// The standby's revision at which a new span should begin.
    start: Option<Revision>,
    /// The last time at which the session's watch continued the recorded history.
    fed_at: Option<Instant>,
}

impl Feed {
    /// Records a message of the session's watch.
    pub fn on_session_message(&self, assembler: &mut Assembler, message: &WatchMessage) {
        let is_accepted = self.offer(assembler, message);
        self.lock().fed_at = is_accepted.then(Instant::now);
    }

    /// Asks for a span that begins after this revision of the standby, as at the end of a copy.
    pub fn begin_at(&self, revision: Revision) {
        self.lock().start = Some(revision);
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
            WatchMessage::Progress { revision } => vec![assembler.on_progress(*revision)],
        };
        let mut state = self.lock();
        let Some(recorder) = state.recorder.as_mut().filter(|recorder| has_room(recorder)) else { return false };
        let observed =
            revisions.iter().try_fold(true, |is_whole, revision| Ok(is_whole && recorder.observe(revision)?));
        if observed.is_err() || recorder.checkpoint().is_rewinding() || recorder.unwritten_bytes() >= SEGMENT_BYTES {
            self.changed.notify_one();
        }
        observed.unwrap_or_else(|reason| {
            (state.recorder, state.gap) = (None, Some(reason));
            false
        })
    }

    pub(super) fn set_recorder(&self, recorder: Result<Recorder, GapReason>) {
        let mut state = self.lock();
        (state.gap, state.fed_at) = (recorder.as_ref().err().copied(), None);
        state.recorder = recorder.ok();
    }

    /// Drops the recorder and its unwritten entries.
    pub(super) fn stop(&self) {
        let mut state = self.lock();
        (state.recorder, state.gap) = (None, None);
    }

    /// Whether a rewind has stopped replication. It stores the rest of the log itself.
    pub(super) fn is_rewinding(&self) -> bool {
        self.lock().recorder.as_ref().is_some_and(|recorder| recorder.checkpoint().is_rewinding())
    }

    pub(super) fn take_gap(&self) -> Option<GapReason> {
        self.lock().gap.take()
    }

    pub(super) fn take_start(&self) -> Option<Revision> {
        self.lock().start.take()
    }

    /// The revision from which the writer must watch the standby itself, if any.
    pub(super) fn watch_needed_from(&self) -> Option<Revision> {
        let state = self.lock();
        let is_fed = state.fed_at.is_some_and(|at| at.elapsed() < SESSION_SILENCE);
        state.recorder.as_ref().filter(|recorder| !is_fed && has_room(recorder)).map(|recorder| recorder.seen() + 1)
    }

    pub(super) fn unwritten_bytes(&self) -> usize {
        self.lock().recorder.as_ref().map_or(0, Recorder::unwritten_bytes)
    }

    /// Takes the unwritten entries, with the standby's revision and the position after them.
    pub(super) fn take_segment(&self) -> Option<(Segment, Revision, Moment)> {
        let mut state = self.lock();
        let recorder = state.recorder.as_mut()?;
        let (segment, end) = recorder.take_segment();
        Some((segment, recorder.seen(), end))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

fn has_room(recorder: &Recorder) -> bool {
    recorder.unwritten_bytes() < UNWRITTEN_BYTES_MAX
}
