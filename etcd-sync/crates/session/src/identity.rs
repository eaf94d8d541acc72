//! Maintains the evidence that identifies both clusters' histories, so that a restore can be detected.

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::link::history::{
    Contradiction, HistoryRecord, Observer, RaftMark, RaftReading, Recent, Witness, unchanged_keys,
};
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::revision::PrimaryRevision;

use super::HistoryFacts;

/// Minimum intervals between writes of the history record: after the recent keys changed, and after only the Raft
/// positions did. The second is long, so that an idle pair causes almost no writes.
const WRITE_INTERVAL_MS: u64 = 5_000;
const RAFT_INTERVAL_MS: u64 = 10 * 60_000;

/// The recent keys and Raft positions that identify the histories.
#[derive(Debug, Default)]
pub(super) struct Identity {
    pub(super) recent: Recent,
    observers: Sides<Observer>,
    written: Option<Written>,
    /// The last event of the primary's latest watch message, in scope or not, if that message completed its revision.
    last_event: Option<Witness>,
}

#[derive(Debug)]
struct Written {
    at_ms: u64,
    version: u64,
    raft: Sides<Option<RaftMark>>,
}

impl Identity {
    /// Loads the history evidence. The stored key lists are reused only if they describe the current history
    /// (`is_same`).
    pub(super) fn new(facts: &HistoryFacts, is_same: bool, now_ms: u64) -> Self {
        let record = facts.record.as_ref().filter(|_| is_same);
        let recent = record.map_or_else(Recent::default, |record| {
            // Keep only unchanged keys. The others may have changed between the record and the checkpoint.
            let (changed, created) = unchanged_keys(record, &facts.observed_keys);
            Recent::resume(changed, created, now_ms)
        });
        let observers =
            Sides { primary: Observer::new(facts.primary.mark), standby: Observer::new(facts.standby.mark) };
        let raft = record
            .map_or_else(Sides::default, |record| Sides { primary: record.primary_raft, standby: record.standby_raft });
        let written = record.map(|_| Written { at_ms: now_ms, version: recent.version(), raft });
        Identity { recent, observers, written, last_event: None }
    }

    pub(super) fn on_events(&mut self, events: &[Event], complete: bool) {
        let Some(last) = events.last().filter(|_| complete) else {
            self.last_event = None;
            return;
        };
        self.last_event = Witness::new(last.key(), PrimaryRevision(last.revision()), last.value(), true);
    }

    /// The last received event as the witness for a checkpoint at `revision`, if it is the last change up to that
    /// revision.
    pub(super) fn witness_at(&self, revision: PrimaryRevision, received: PrimaryRevision) -> Option<&Witness> {
        self.last_event.as_ref().filter(|last| last.revision == revision || received <= revision)
    }

    /// Records a reading of a Raft log. Returns a contradiction if the log is proven to differ from the recorded one.
    pub(super) fn observe(&mut self, side: Side, reading: &RaftReading) -> Option<Contradiction> {
        self.observers.get_mut(side).observe(reading)
    }

    /// Whether the history record needs to be written.
    pub(super) fn is_due(&self, now_ms: u64) -> bool {
        self.written.as_ref().is_none_or(|written| {
            let since_ms = now_ms.saturating_sub(written.at_ms);
            let lists_are_due = written.version != self.recent.version() && since_ms >= WRITE_INTERVAL_MS;
            lists_are_due || (written.raft != self.raft() && since_ms >= RAFT_INTERVAL_MS)
        })
    }

    /// Builds the record as of `revision`, and marks it as written. For `consistent`, see
    /// [`HistoryRecord::consistent`].
    pub(super) fn write(
        &mut self,
        primary: ClusterId,
        revision: PrimaryRevision,
        consistent: PrimaryRevision,
        now_ms: u64,
        unix_ms: UnixMs,
    ) -> HistoryRecord {
        let (changed, created) = self.recent.lists(revision);
        let raft = self.raft();
        self.written = Some(Written { at_ms: now_ms, version: self.recent.version(), raft });
        HistoryRecord {
            format: HistoryRecord::FORMAT,
            primary,
            primary_raft: raft.primary,
            standby_raft: raft.standby,
            revision,
            consistent,
            changed,
            created,
            at_ms: unix_ms,
        }
    }

    fn raft(&self) -> Sides<Option<RaftMark>> {
        let Sides { primary, standby } = &self.observers;
        Sides { primary: primary.mark(), standby: standby.mark() }
    }
}
