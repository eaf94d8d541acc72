//! Finds the synchronized keys that other clients have changed, from the standby's own history.

mod error;
mod leader;
mod past;
mod recorded;

use std::collections::HashSet;
use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Etcd, Watch, WatchError, WatchMessage};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::link::foreign::DamageKind;
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::object::Header;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_model::damage::{ChangeTracker, Damaged, TrackerBaseline};
use futures_util::FutureExt;
use futures_util::stream::{StreamExt, TryStreamExt, iter};
use tokio::time::{Instant, timeout};

use self::leader::{examined_revision, is_compacted};
use self::past::{Past, read_past};
use self::recorded::RecordedDamage;
use crate::cluster::history_size;
use crate::cluster::read::get_at;
use crate::record::ledgers::{damaged_keys, is_link_write};
use crate::record::snapshot::read_snapshot;

pub use etcd_sync_model::damage::DamageScan;

pub use self::error::HistoryError;
pub use self::leader::is_record_outdated;

/// Time limit for reading the standby's history.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(60);
/// A history read that fails after more than this time is not repeated, because it could block the standby's writes
/// again.
const SLOW_READ: Duration = Duration::from_secs(5);
/// Only this many recent revisions are scanned, because an uncompacted history is unbounded.
const REVISIONS_MAX: Revision = 100_000;
/// The maximum number of revisions that [`Scanner::scan_if_short`] reads.
const SHORT_REVISIONS_MAX: Revision = 1_000;
const READS_AT_ONCE: usize = 128;

/// Finds damaged keys repeatedly without reading the same history again. etcd blocks all writes while it loads the history for a watch.
pub struct Scanner<'a> {
    history: History<'a>,
    previous: Option<ScannedHistory<'a>>,
    /// False once no leader has renewed its record, so that later scans do not wait for one.
    has_leader: bool,
}

impl<'a> Scanner<'a> {
    pub fn new(history: History<'a>) -> Self {
        Scanner { history, previous: None, has_leader: true }
    }

    pub fn history(&self) -> History<'a> {
        self.history
    }

    /// Whether the last scan saw the repair of a key that the record still lists as damaged.
    pub fn is_repaired(&self, key: &Bytes) -> bool {
        self.previous.as_ref().is_some_and(|scanned| scanned.tracker.is_repaired(key))
    }

    /// The keys that the last scan could not verify. See [`ChangeTracker::unverified`].
    pub fn unverified(&self) -> impl Iterator<Item = &Bytes> {
        self.previous.iter().flat_map(|scanned| scanned.tracker.unverified())
    }

    /// Returns all keys that are damaged now, including those of earlier scans.
    ///
    /// # Errors
    /// The standby cannot be read. After a slow failure, later scans skip that part of the history and are incomplete.
    pub async fn scan(&mut self) -> Result<DamageScan, HistoryError> {
        self.await_leader().await?;
        let found = self.scan_after_record().await?;
        if found.is_complete || !self.has_leader {
            return Ok(found);
        }
        // A compaction may have come after the leader's record was read.
        self.await_leader().await?;
        self.scan_after_record().await
    }

    /// Like [`Self::scan`], but returns `None` instead of reading a long history.
    pub async fn scan_if_short(&mut self) -> Result<Option<DamageScan>, HistoryError> {
        self.await_leader().await?;
        let baseline = self.history.read_scan_start().await?;
        let head = self.history.head().await?;
        let unexamined = head - baseline.classified_until;
        if unexamined <= SHORT_REVISIONS_MAX && history_size::is_short(self.history.standby, unexamined, None).await {
            return self.scan().await.map(Some);
        }
        let is_compacted = is_compacted(self.history.standby, self.history.keys, baseline.classified_until + 1).await;
        Ok(is_compacted?.then_some(DamageScan::UNKNOWN))
    }

    async fn await_leader(&mut self) -> Result<(), HistoryError> {
        self.has_leader = self.has_leader && self.history.await_leader().await?;
        Ok(())
    }

    async fn scan_after_record(&mut self) -> Result<DamageScan, HistoryError> {
        let history = &self.history;
        let previous = self.previous.take();
        let baseline = history.read_scan_start().await?;
        let head = history.head().await?;
        let reading = async {
            if let Some(mut scanned) = previous
                && *scanned.tracker.baseline() == baseline
                && history.extend(&mut scanned, head).await.is_ok()
            {
                return Ok(scanned);
            }
            history.scan_up_to(&baseline, head).await
        };
        let began = Instant::now();
        let scanned = timeout(HISTORY_TIMEOUT, reading).await.unwrap_or(Err(HistoryError::Timeout(HISTORY_TIMEOUT)));
        if scanned.is_err() && began.elapsed() > SLOW_READ {
            let tracker = ChangeTracker::new(history.scope, history.keys, baseline);
            self.previous =
                Some(ScannedHistory { tracker, head, is_complete: false, lacks_lost_value: false, base: head });
        }
        let scanned = self.previous.insert(scanned?);
        let mut tracker = scanned.tracker.clone();
        let damaged = history.find_damaged(&mut tracker).await?;
        let is_complete = scanned.is_complete && !scanned.lacks_lost_value && !tracker.has_gap();
        Ok(DamageScan { damaged, is_complete })
    }
}

/// Reads the standby's history, and identifies the synchronized objects in it.
#[derive(Clone, Copy)]
pub struct History<'a> {
    pub standby: &'a Etcd,
    pub keys: &'a StateKeys,
    pub scope: &'a Scope,
    pub encryption: &'a Encryption,
}

/// The standby's history up to a revision.
pub struct ScannedHistory<'a> {
    /// The changes by other clients.
    pub tracker: ChangeTracker<'a>,
    /// The last revision that was read.
    pub head: StandbyRevision,
    /// False if unexamined history was compacted.
    pub is_complete: bool,
    /// See [`RecordedDamage::LostValueCompacted`].
    lacks_lost_value: bool,
    /// The oldest revision that the tracker's changes depend on.
    base: StandbyRevision,
}

impl<'a> History<'a> {
    /// Watches the scope and the state keys. The latter distinguish a synchronizer's revisions from those of other
    /// clients.
    pub async fn watch(&self, from: StandbyRevision) -> Result<Watch, WatchError> {
        self.standby.watch_ranges(&self.scope.standby_ranges(), from.get()).await
    }

    /// Reads the unexamined history up to the current revision.
    pub async fn scan_to_head(&self) -> Result<ScannedHistory<'a>, HistoryError> {
        self.scan_up_to(&self.read_scan_start().await?, self.head().await?).await
    }

    /// Starts from a session that has examined the history up to `examined`, and has recorded the damage in it.
    pub async fn resume_after(&self, examined: StandbyRevision) -> Result<ScannedHistory<'a>, HistoryError> {
        let mut baseline = self.read_scan_start().await?;
        baseline.classified_until = baseline.classified_until.max(examined);
        self.scan_up_to(&baseline, examined).await
    }

    /// Whether a scan would be complete now ([`DamageScan::is_complete`]). It opens no watch.
    pub async fn is_complete(&self) -> Result<bool, HistoryError> {
        self.await_leader().await?;
        let baseline = self.read_scan_start().await?;
        let head = self.head().await?;
        let is_new = baseline.ledger_revision == StandbyRevision::ZERO;
        let next = baseline.classified_until + 1;
        let mut tracker = ChangeTracker::new(self.scope, self.keys, baseline);
        if self.locate_recorded(&mut tracker).await? == RecordedDamage::LostValueCompacted {
            return Ok(false);
        }
        if is_new || next > head {
            return Ok(true);
        }
        let is_compacted = is_compacted(self.standby, self.keys, next).await?;
        Ok(!is_compacted && head - REVISIONS_MAX <= next)
    }

    /// Extends the scan up to `head`. Fails if a compaction has removed values that the tracker may need.
    async fn extend(&self, scanned: &mut ScannedHistory<'a>, head: StandbyRevision) -> Result<(), HistoryError> {
        self.track_changes_between(scanned.head + 1, head, &mut scanned.tracker).await?;
        get_at(self.standby, self.keys.checkpoint.clone(), scanned.base.max(StandbyRevision(1)).get()).await?;
        scanned.head = head;
        Ok(())
    }

    async fn head(&self) -> Result<StandbyRevision, HistoryError> {
        Ok(StandbyRevision(self.standby.identity().await?.revision))
    }

    async fn scan_up_to(
        &self,
        baseline: &TrackerBaseline,
        head: StandbyRevision,
    ) -> Result<ScannedHistory<'a>, HistoryError> {
        let classified_until = baseline.classified_until;
        let is_new = baseline.ledger_revision == StandbyRevision::ZERO;
        let empty = ChangeTracker::new(self.scope, self.keys, baseline.clone());
        let mut located = empty.clone();
        let recorded = self.locate_recorded(&mut located).await?;
        let oldest = (head - REVISIONS_MAX).max(StandbyRevision(1));
        let (initial, mut from) = match recorded {
            RecordedDamage::NeedsWatch => (empty, oldest),
            RecordedDamage::Located | RecordedDamage::LostValueCompacted => (located, oldest.max(classified_until + 1)),
        };
        loop {
            let mut tracker = initial.clone();
            match self.track_changes_between(from, head, &mut tracker).await {
                Ok(()) => {
                    let is_complete = is_new || from <= classified_until + 1;
                    let lacks_lost_value = recorded == RecordedDamage::LostValueCompacted;
                    let base = initial.changed().iter().map(|(_, first)| *first).fold(from, StandbyRevision::min) - 1;
                    return Ok(ScannedHistory { tracker, head, is_complete, lacks_lost_value, base });
                }
                // Start after the compact revision, so that the value before each change is still readable.
                Err(WatchError::Compacted { compact_revision, .. }) => {
                    from = StandbyRevision(compact_revision.max(from.get()) + 1)
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn read_scan_start(&self) -> Result<TrackerBaseline, HistoryError> {
        let record = read_snapshot(self.standby, self.keys).await?;
        let checkpoint = record.checkpoint.get()?;
        let (seen, position) =
            checkpoint.as_ref().map(|checkpoint| (checkpoint.seen, checkpoint.revision)).unwrap_or_default();
        let damaged = damaged_keys(self.standby, self.keys).await?.into_keys().collect();
        let classified_until = checkpoint.map(|checkpoint| examined_revision(&record, &checkpoint)).unwrap_or_default();
        let last_commit = record.checkpoint.committed_at();
        Ok(TrackerBaseline { ledger_revision: seen, classified_until, last_commit, damaged, position })
    }

    async fn track_changes_between(
        &self,
        from: StandbyRevision,
        head: StandbyRevision,
        tracker: &mut ChangeTracker<'_>,
    ) -> Result<(), WatchError> {
        if from > head {
            return Ok(());
        }
        let mut watch = self.watch(from).await?;
        loop {
            match watch.next().await? {
                WatchMessage::Progress { revision } if StandbyRevision(revision) >= head => break,
                WatchMessage::Progress { .. } => {}
                WatchMessage::Events { events, complete, .. } => {
                    events
                        .iter()
                        .filter(|event| StandbyRevision(event.revision()) <= head)
                        .for_each(|event| tracker.on_event(event));
                    // Do not wait for a progress notification, which can take a second.
                    let received = events.last().map(|event| event.revision() - Revision::from(!complete));
                    if received.is_some_and(|revision| StandbyRevision(revision) >= head) {
                        break;
                    }
                }
            }
        }
        tracker.finish_revision();
        Ok(())
    }

    /// Returns the damaged keys among those changed since the last successful call, in key order.
    pub async fn find_damaged(&self, tracker: &mut ChangeTracker<'_>) -> Result<Vec<Damaged>, HistoryError> {
        let changed = tracker.changed();
        // Boxed, because the compiler cannot otherwise prove that the futures are `Send`.
        let results: Vec<_> =
            changed.iter().map(|(key, revision)| self.classify_key(tracker, key, *revision).boxed()).collect();
        let results: Vec<Past<Damaged>> = iter(results).buffered(READS_AT_ONCE).try_collect().await?;
        let mut damaged = Vec::new();
        for ((key, _), result) in changed.iter().zip(results) {
            match result {
                Past::Read(Some(one)) => damaged.push(one),
                Past::Read(None) => tracker.forget(key),
                Past::Unknown => {
                    tracker.forget(key);
                    tracker.add_gap();
                }
            }
        }
        // Repeat, because garbage collection cascades to further dependents.
        loop {
            let uids: HashSet<String> = damaged.iter().filter_map(|one| Some(self.header(&one.before)?.uid)).collect();
            let mut kept = Vec::new();
            let all = damaged.len();
            let checks: Vec<_> = damaged.iter().map(|one| self.was_garbage_collected(one, &uids).boxed()).collect();
            let collected: Vec<bool> = iter(checks).buffered(READS_AT_ONCE).try_collect().await?;
            for (one, collected) in damaged.into_iter().zip(collected) {
                if collected { tracker.forget(&one.before.key) } else { kept.push(one) }
            }
            damaged = kept;
            if damaged.len() == all {
                tracker.clear_changed();
                return Ok(damaged);
            }
        }
    }

    fn header(&self, kv: &KeyValue) -> Option<Header> {
        content::header(&self.encryption.keyring, kv)
    }

    /// Whether the garbage collector rightly deleted an object, because the primary deleted its owner. An owner of a
    /// custom kind counts as present, because its key is unknown here.
    async fn was_garbage_collected(&self, one: &Damaged, damaged: &HashSet<String>) -> Result<bool, HistoryError> {
        let owners = match one.damage_kind {
            DamageKind::Deleted => self.header(&one.before).map(|header| content::owners(&header)).unwrap_or_default(),
            _ => return Ok(false),
        };
        let is_builtin = |group: &str| !group.contains('.') || group.ends_with(".k8s.io");
        for owner in &owners {
            let is_known = is_builtin(owner.api_version.split('/').next().unwrap_or_default());
            let is_owner = |kv: &KeyValue| self.header(kv).is_some_and(|header| header.uid == owner.uid);
            if !is_known || damaged.contains(&owner.uid) {
                return Ok(false);
            }
            for key in Kinds::default().keys_of(self.scope, owner, &one.before.key) {
                let waiting = get_at(self.standby, self.keys.waiting_entry(&key), 0).await?;
                if waiting.is_some() || get_at(self.standby, key, 0).await?.is_some_and(|kv| is_owner(&kv)) {
                    return Ok(false);
                }
            }
        }
        Ok(!owners.is_empty())
    }

    /// Classifies a key that another client first changed at `revision`.
    async fn classify_key(
        &self,
        tracker: &ChangeTracker<'_>,
        key: &Bytes,
        revision: StandbyRevision,
    ) -> Result<Past<Damaged>, HistoryError> {
        let past = tokio::try_join!(
            read_past(self.standby, key.clone(), (revision - 1).get()),
            read_past(self.standby, self.keys.local_entry(key), (revision - 1).get()),
            read_past(self.standby, self.keys.checkpoint.clone(), (revision - 1).get())
        )?;
        let (Past::Read(before), Past::Read(local_entry), Past::Read(checkpoint)) = past else {
            let is_local = self.is_local_now(tracker, key, revision).await?;
            return Ok(if is_local { Past::Read(None) } else { Past::Unknown });
        };
        // A new or local key is not a synchronized object.
        let Some(before) = before.filter(|_| local_entry.is_none()) else { return Ok(Past::Read(None)) };
        let created = before.create_revision;
        // An entry that is older than the object is about an earlier object of that name.
        let is_for_this_object = |entry: KeyValue| entry.mod_revision >= created;
        let read_edited_entry = async || get_at(self.standby, self.keys.edited_entry(key), 0).await;
        let may_be_copy =
            tracker.may_be_copy(StandbyRevision(created)) || read_edited_entry().await?.is_some_and(is_for_this_object);
        let Ok(checkpoint) = Checkpoint::read(checkpoint.as_ref()).get() else { return Ok(Past::Unknown) };
        if !may_be_copy || self.is_unlisted_local(&before, checkpoint.as_ref()).await? {
            return Ok(Past::Read(None));
        }
        Ok(Past::Read(self.compare(before).await?.map(|damaged| damaged.with_checkpoint(checkpoint.as_ref()))))
    }

    /// Whether the current state proves that the change at `revision` created or changed a local key.
    async fn is_local_now(
        &self,
        tracker: &ChangeTracker<'_>,
        key: &Bytes,
        revision: StandbyRevision,
    ) -> Result<bool, HistoryError> {
        let (current, local_entry, edited_entry) = tokio::try_join!(
            get_at(self.standby, key.clone(), 0),
            get_at(self.standby, self.keys.local_entry(key), 0),
            get_at(self.standby, self.keys.edited_entry(key), 0)
        )?;
        let is_local_object = |kv: KeyValue| {
            StandbyRevision(kv.create_revision) <= revision && !tracker.may_be_copy(StandbyRevision(kv.create_revision))
        };
        Ok(edited_entry.is_none() && (local_entry.is_some() || current.is_some_and(is_local_object)))
    }

    /// Whether an object is local although the ledger did not list it at the time of `checkpoint`. The leader writes an
    /// entry only after its watch reports the creation, and may write none if the object is already deleted by then.
    async fn is_unlisted_local(
        &self,
        object: &KeyValue,
        checkpoint: Option<&Checkpoint>,
    ) -> Result<bool, HistoryError> {
        if checkpoint.is_some_and(|checkpoint| StandbyRevision(object.create_revision) <= checkpoint.seen) {
            return Ok(false);
        }
        let is_streaming = checkpoint.is_some_and(|checkpoint| checkpoint.phase == Phase::Streaming);
        let is_written_by_link = |revision: StandbyRevision| is_link_write(self.standby, self.keys, revision);
        let writes = tokio::try_join!(
            is_written_by_link(StandbyRevision(object.create_revision)),
            is_written_by_link(StandbyRevision(object.mod_revision))
        );
        match writes? {
            (Some(true), _) | (_, Some(true)) => Ok(false),
            (Some(false), Some(false)) if is_streaming => Ok(true),
            // Use the current ledger. Either the history is compacted, or a copy was running, and a copy treats an
            // object that both clusters have as synchronized.
            _ => Ok(get_at(self.standby, self.keys.local_entry(&object.key), 0).await?.is_some()),
        }
    }

    /// Compares a key's current value with `before`; `None` if it needs no repair.
    pub async fn compare(&self, before: KeyValue) -> Result<Option<Damaged>, HistoryError> {
        let now = get_at(self.standby, before.key.clone(), 0).await?;
        if now.is_none() && get_at(self.standby, self.keys.waiting_entry(&before.key), 0).await?.is_some() {
            return Ok(None);
        }
        let values: Vec<KeyValue> = [Some(before.clone()), now.clone()].into_iter().flatten().collect();
        self.encryption.unwrap_keys(&values).await;
        Ok(Damaged::classify(self.scope, &self.encryption.keyring, before, now.as_ref()))
    }
}
