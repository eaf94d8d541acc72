//! Repairs the standby from its own history while no session runs, usually because the primary is down. A deletion mark
//! must be removed before the standby's controllers act on it. While the primary is silent, an edit is reverted only if
//! it can be saved.

mod error;
mod position;
mod write;

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use self::error::RepairError;
use crate::context::TaskContext;
use bytes::Bytes;
use common_etcd::{Etcd, Watch, WatchError, WatchMessage};
use common_runtime::retry;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::foreign::{Damage, DamageKind};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::damage::{ChangeTracker, Damaged};
use etcd_sync_model::recovery::object;
use etcd_sync_pair::damage::{History, ScannedHistory};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::ledgers::damaged_keys;
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_pair::saved::write::SavedStore;
use etcd_sync_session::{QUIET_MS, RepairSchedule};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, info, warn};

use self::position::PositionRecorder;

pub use self::write::repair_keys;

/// Delay before a failed repair is retried.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The primary counts as unreachable after this timeout. A probe delays the repair of deletion marks, so the timeout is
/// short, and a failed probe is repeated only after [`PROBE_INTERVAL`].
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const PROBE_INTERVAL: Duration = Duration::from_secs(10);

/// Retry delay for an edit that could not be saved.
const UNSAVED_PAUSE: Duration = Duration::from_secs(5);

/// The standby's watch of a session that has ended. Unlike a new watch, it continues across a compaction.
pub(super) struct InheritedWatch {
    pub(super) watch: Watch,
    /// The session has read the watch up to this revision, and has recorded the damage in it.
    pub(super) examined: StandbyRevision,
}

/// A damaged key, and the time at which its repair is due.
struct PendingRepair {
    before: KeyValue,
    /// See [`Damaged::existed_at`].
    existed_at: PrimaryRevision,
    kind: DamageKind,
    due: Instant,
    /// The edit is not reverted, because the edited value could not be saved.
    is_unsaved: bool,
}

/// The repair state. It outlives a watch, because compacted events cannot be read again.
struct RepairState<'a> {
    history: History<'a>,
    tracker: ChangeTracker<'a>,
    /// The revision at which the standby's watch resumes.
    next_revision: StandbyRevision,
    pending: BTreeMap<Bytes, PendingRepair>,
    schedule: RepairSchedule,
    /// The origin of the schedule's clock.
    began: Instant,
    /// No part of the history is missing.
    is_complete: bool,
    position: PositionRecorder,
    /// Keys that the ledger lists as unrepaired.
    reported: HashSet<Bytes>,
    store: SavedStore,
    primary: &'a Etcd,
    /// The primary's cluster ID on record.
    cluster: ClusterId,
    /// The time of the last probe of the primary, if it failed.
    probe_failed_at: Option<Instant>,
}

impl TaskContext {
    /// Repairs continuously after `delay`. Returns only if the cluster is not a standby, or has no completed copy.
    pub(super) async fn repair(self, mut inherited: Option<InheritedWatch>, delay: Duration) {
        sleep(delay).await;
        while let Err(error) = self.follow_damage(&mut inherited).await {
            warn!(error = common_text::causes(&error), "cannot repair changes made on the standby; retrying");
            sleep(retry::jitter(RETRY_DELAY)).await;
        }
    }

    async fn follow_damage(&self, inherited: &mut Option<InheritedWatch>) -> Result<(), RepairError> {
        let Some(cluster) = self.recorded_primary_id().await? else { return Ok(()) };
        let Self { pair: Pair { primary, standby, keys }, scope, encryption, .. } = self;
        let history = History { standby, keys, scope, encryption };
        let known = damaged_keys(standby, keys).await?;
        let ScannedHistory { tracker: trail, head, is_complete, .. } = match inherited.as_ref().map(|one| one.examined)
        {
            Some(examined) => history.resume_after(examined).await?,
            None => history.scan_to_head().await?,
        };
        let position = PositionRecorder::new(trail.baseline().classified_until);
        info!("replication is not running; repairing changes made on the standby from its own history");
        let mut schedule = RepairSchedule::default();
        known.iter().for_each(|(key, damage)| schedule.set(key, damage.times, 0));
        let mut state = RepairState {
            history,
            tracker: trail,
            next_revision: head + 1,
            pending: BTreeMap::new(),
            reported: known.keys().cloned().collect(),
            store: SavedStore::default(),
            primary,
            cluster,
            probe_failed_at: None,
            schedule,
            began: Instant::now(),
            is_complete,
            position,
        };
        loop {
            let error = match self.watch_and_repair(&mut state, inherited.take()).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            };
            if let RepairError::Watch(WatchError::Compacted { compact_revision, .. }) = error {
                state.next_revision = StandbyRevision(compact_revision + 1);
                state.is_complete = false;
            }
            debug!(error = common_text::causes(&error), "reopening the watch on the standby");
            sleep(retry::jitter(RETRY_DELAY)).await;
        }
    }

    /// Watches and repairs until the watch fails or the cluster is no longer a standby.
    async fn watch_and_repair(
        &self,
        state: &mut RepairState<'_>,
        inherited: Option<InheritedWatch>,
    ) -> Result<(), RepairError> {
        let mut watch = match inherited {
            Some(inherited) => inherited.watch,
            None => state.history.watch(state.next_revision).await?,
        };
        loop {
            while self.quota.is_exhausted() {
                sleep(RETRY_DELAY).await;
            }
            state.schedule_repairs().await?;
            state.record_position().await;
            let due = state.pending.values().map(|item| item.due).min();
            let message = tokio::select! {
                message = watch.next() => message?,
                () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                    if self.recorded_primary_id().await?.is_none() {
                        return Ok(());
                    }
                    state.repair_due_keys().await?;
                    continue;
                }
            };
            match message {
                WatchMessage::Events { events, complete, .. } => {
                    // After a promotion, examining each activated object would slow the activation down.
                    let has_new_role = events.iter().any(|event| *event.key() == self.pair.keys.role);
                    if has_new_role && self.recorded_primary_id().await?.is_none() {
                        return Ok(());
                    }
                    events.iter().for_each(|event| state.tracker.on_event(event));
                    if let Some(last) = events.last().filter(|_| complete) {
                        state.tracker.finish_revision();
                        state.next_revision = StandbyRevision(last.revision() + 1);
                    }
                }
                WatchMessage::Progress { revision } => {
                    state.next_revision = state.next_revision.max(StandbyRevision(revision + 1))
                }
            }
        }
    }

    /// The recorded cluster ID of the primary, if this cluster is a standby with a completed copy.
    async fn recorded_primary_id(&self) -> Result<Option<ClusterId>, RepairError> {
        let record = read_snapshot(&self.pair.standby, &self.pair.keys).await?;
        let is_standby = record.role() == Role::Standby;
        let checkpoint =
            record.checkpoint.get()?.filter(|checkpoint| is_standby && checkpoint.phase == Phase::Streaming);
        Ok(checkpoint.map(|checkpoint| checkpoint.primary))
    }
}

impl RepairState<'_> {
    /// Classifies the changes since the last call, and schedules their repairs.
    async fn schedule_repairs(&mut self) -> Result<(), RepairError> {
        let damaged = self.history.find_damaged(&mut self.tracker).await?;
        let now_ms = self.now_ms();
        let RepairState { history, tracker: trail, pending, schedule, reported, .. } = self;
        let mut entries: Vec<(Bytes, Option<Damage>)> = Vec::new();
        for (key, _) in pending.extract_if(.., |key, _| !trail.is_touched(key)) {
            entries.extend(reported.remove(&key).then_some((key, None)));
        }
        for item in damaged {
            let key = item.before.key.clone();
            let change_kind = item.damage_kind;
            let quiet_ms = if change_kind == DamageKind::Deleted { QUIET_MS } else { 0 };
            let pause = Duration::from_millis(schedule.pause_ms(&key, change_kind, now_ms).max(quiet_ms));
            if schedule.is_contested(&key, change_kind, now_ms) && reported.insert(key.clone()) {
                let times = schedule.recent_repair_count(&key, now_ms);
                entries.push((key.clone(), Some(Damage { times, contested: true, ..write::damage(history, &item) })));
            }
            let due = Instant::now() + pause;
            let item = pending.entry(key).or_insert(PendingRepair {
                before: item.before,
                existed_at: item.existed_at,
                kind: change_kind,
                due,
                is_unsaved: false,
            });
            item.kind = change_kind;
            item.due = due;
            item.is_unsaved = false;
        }
        write::record(history, &entries).await
    }

    async fn repair_due_keys(&mut self) -> Result<(), RepairError> {
        let now = Instant::now();
        // Repair deletions and deletion marks first, in a separate batch, so that they never wait for the primary or
        // for the saved values.
        let is_urgent = |item: &PendingRepair| matches!(item.kind, DamageKind::Deleted | DamageKind::Marked);
        let urgent = self.pending.values().any(|item| item.due <= now && is_urgent(item));
        let is_silent = urgent || self.is_primary_silent().await;
        let has_more_room =
            !urgent && (!is_silent || self.store.refresh(self.history.standby, self.history.keys).await?);
        let mut damaged = Vec::new();
        for item in self.pending.values_mut().filter(|item| is_urgent(item) == urgent) {
            item.is_unsaved &= !has_more_room;
            match (item.due <= now, item.is_unsaved) {
                (false, false) => {}
                (_, true) => item.due = now + UNSAVED_PAUSE,
                (true, false) => {
                    item.due = Instant::now() + RETRY_DELAY;
                    // An edit after the primary's last response must be saved, because the primary may have failed in
                    // between.
                    let found = self.history.compare(item.before.clone()).await?;
                    let found = found.map(|found| Damaged { existed_at: item.existed_at, ..found });
                    damaged.extend(found.map(|found| {
                        if is_silent || found.current_revision >= self.next_revision {
                            found
                        } else {
                            Damaged { edit: None, ..found }
                        }
                    }));
                }
            }
        }
        // Repair namespaces and CRDs before their objects.
        let is_container = |item: &Damaged| object::is_container(self.history.scope, &item.before.key);
        if damaged.iter().any(is_container) {
            damaged.retain(is_container);
        }
        // A wait would delay the repair of later deletion marks, so the deletions stay pending instead.
        if write::awaits_discovery(&self.history, &damaged).await? {
            damaged.retain(|item| item.damage_kind != DamageKind::Deleted);
        }
        let unsaved_keys = repair_keys(&self.history, &mut self.store, None, damaged.clone()).await?;
        let unsaved_keys: HashSet<Bytes> = unsaved_keys.into_iter().map(|item| item.before.key).collect();
        damaged.retain(|item| !unsaved_keys.contains(&item.before.key));
        self.on_repaired(&damaged);
        self.on_unsaved_edits(unsaved_keys);
        Ok(())
    }

    fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// Whether the recorded primary fails to answer a read.
    async fn is_primary_silent(&mut self) -> bool {
        if self.probe_failed_at.is_none_or(|at| at.elapsed() >= PROBE_INTERVAL) {
            let answer = timeout(PROBE_TIMEOUT, self.primary.identity()).await;
            let is_serving = matches!(answer, Ok(Ok(identity)) if identity.cluster_id == self.cluster);
            self.probe_failed_at = (!is_serving).then(Instant::now);
        }
        self.probe_failed_at.is_some()
    }

    fn on_repaired(&mut self, damaged: &[Damaged]) {
        let Some(first) = damaged.first() else { return };
        let saved = damaged.iter().filter(|item| item.edit.is_some()).count();
        warn!(
            keys = damaged.len(),
            saved,
            first = first.text(),
            "repairing keys that another client changed on the standby"
        );
        for Damaged { before, damage_kind: change_kind, .. } in damaged {
            // The repair has replaced the key's ledger entry.
            self.reported.remove(&before.key);
            let now_ms = self.now_ms();
            let was_contested = self.schedule.is_contested(&before.key, *change_kind, now_ms);
            self.schedule.record(&before.key, now_ms);
            if !was_contested && self.schedule.is_contested(&before.key, *change_kind, now_ms) {
                let key = printable(&before.key);
                warn!(key, "another client keeps changing this key on the standby; it is not repaired for now");
            }
        }
    }

    fn on_unsaved_edits(&mut self, unsaved_keys: HashSet<Bytes>) {
        if let Some(first) = unsaved_keys.iter().min() {
            let keys = unsaved_keys.len();
            let first = printable(first);
            warn!(keys, first, "edits on the standby stay in place: the primary is silent, and they cannot be saved");
        }
        for key in unsaved_keys {
            self.pending.entry(key.clone()).and_modify(|item| item.is_unsaved = true);
            self.reported.insert(key);
        }
    }

    /// Records the revision before the first damage that a later scan can find only in the history.
    async fn record_position(&mut self) {
        // Do not advance past unverified keys, because they too are only in the history.
        if !self.is_complete || self.tracker.has_gap() || !self.tracker.unverified().is_empty() {
            return;
        }
        let is_recorded = |key: &Bytes, kind| kind == DamageKind::Edited && self.reported.contains(key);
        let unrecorded = self.pending.iter().filter(|(key, item)| !is_recorded(key, item.kind));
        let changes = unrecorded.filter_map(|(key, _)| self.tracker.first_change(key));
        let examined = changes.fold(self.next_revision, StandbyRevision::min) - 1;
        if let Err(error) = self.position.record_if_due(&self.history, examined).await {
            debug!(%error, "cannot record the revision up to which the standby is repaired");
        }
    }
}
