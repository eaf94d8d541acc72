//! The task that stores the undo log, and keeps it within its limits.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, Etcd, WatchError};
use common_runtime::clock::now_ms;
use common_runtime::retry;
use etcd_sync_core::etcd::request::Txn;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::cluster::space::statuses_and_quotas;
use etcd_sync_pair::record::snapshot::read_checkpoint;
use etcd_sync_pair::undo_log::LogError;
use etcd_sync_pair::undo_log::{self, NewSegment, StoredHead};
use etcd_sync_undo_log::{Assembler, Ending, GapReason, LogKeys, Moment, Reach, Retention, SegmentInfo};
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{debug, info, warn};

use super::feed::{Feed, SEGMENT_BYTES, Unwritten};
use super::idle::IdleHead;
use super::space::Space;
use crate::health::Health;
use crate::quota::QuotaReserve;
use crate::settings::RewindConfig;

/// The interval between two segments, and between two checks of the limits.
const INTERVAL: Duration = Duration::from_secs(5);
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// The interval at which the writer checks whether it needs its own watch.
const WATCH_CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Writer {
    pub(crate) standby: Etcd,
    pub(crate) fence: Fence,
    pub(crate) scope: Arc<Scope>,
    pub(crate) config: RewindConfig,
    pub(crate) quota: QuotaReserve,
    pub(crate) feed: Arc<Feed>,
    pub(crate) health: Arc<Health>,
}

/// The log as this leader has read and changed it. After any failure, it is read again.
struct OpenLog {
    keys: LogKeys,
    stored: StoredHead,
    idle: IdleHead,
    retention: Retention,
    space: Space,
    /// Whether the standby had enough space at the last two checks.
    may_begin: bool,
    /// A segment that waits for room.
    waiting: Option<NewSegment>,
    /// The last moment that the log reaches with that segment.
    latest: Option<Moment>,
    /// The space that the standby's database used at the last check.
    database_bytes: Option<u64>,
    /// Keys that are no longer part of the log. They are deleted after the next write of the head.
    obsolete: Vec<Bytes>,
    obsolete_bytes: u64,
}

impl Writer {
    /// Runs until it is dropped or flushed, or until it has removed a log that is turned off.
    pub(crate) async fn run(self) {
        let keys = LogKeys::new(&self.fence.keys);
        loop {
            self.feed.set_recorder(None);
            let ended = if self.config.window.is_zero() {
                match undo_log::clear(&self.standby, &keys, &self.fence.leads_standby()).await {
                    Ok(()) => return,
                    Err(error) => Err(error),
                }
            } else {
                tokio::select! {
                    written = self.write(&keys) => written,
                    () = self.watch() => Ok(()),
                }
            };
            if self.feed.is_flush_due() {
                return;
            }
            if let Err(error) = ended {
                debug!(error = common_text::causes(&error), "the undo log was not written; reading it again");
                sleep(retry::jitter(STATUS_TIMEOUT)).await;
            } else {
                self.health.set(|state| state.rewind = None);
                let _ = timeout_at(Instant::now() + INTERVAL, self.feed.changed.notified()).await;
            }
        }
    }

    /// Writes the log until something fails, a rewind begins or it is flushed. Returns at once if there is none.
    async fn write(&self, keys: &LogKeys) -> Result<(), LogError> {
        let Some(mut log) = self.open(keys).await? else { return Ok(()) };
        let mut due = Instant::now();
        loop {
            let is_due = Instant::now() >= due;
            if is_due {
                due = Instant::now() + INTERVAL;
                self.check_limits(&mut log).await?;
            }
            self.skip_expired(&mut log).await?;
            if let Some((ending, end)) = self.feed.end() {
                self.end_span(&mut log, ending, end).await?;
            }
            if log.retention.head.span.is_none() {
                self.begin(&mut log).await?;
            }
            let is_last = self.feed.is_flush_due();
            let is_ready = is_due || is_last || self.feed.unwritten_bytes() >= SEGMENT_BYTES;
            self.store(&mut log, is_ready).await?;
            if is_last {
                return Ok(());
            }
            // Manifests stop only once the stored log has ended, because a commit without one can go unnoticed.
            self.feed.set_space_low(log.space.is_low);
            self.health.set(|state| state.rewind = Some(Reach::new(&log.retention.head, None, now_ms())));
            let _ = timeout_at(due, self.feed.changed.notified()).await;
            if self.feed.is_rewinding() && self.is_rewinding().await? {
                return Ok(());
            }
        }
    }

    /// Reads the checkpoint, because the recorder may be at a rewind that was abandoned since.
    async fn is_rewinding(&self) -> Result<bool, LogError> {
        let stored = read_checkpoint(&self.standby, &self.fence.keys).await?;
        Ok(stored.get()?.is_some_and(|found| found.is_rewinding()))
    }

    /// Reads the stored log and continues its span. Returns `None` unless this cluster is a standby with a log that may
    /// change.
    async fn open(&self, keys: &LogKeys) -> Result<Option<OpenLog>, LogError> {
        let state = &self.fence.keys;
        let found = self.standby.get_all([state.role.clone(), state.checkpoint.clone()]).await?;
        let [role, checkpoint] = [0, 1].map(|index| found.gets[index].as_ref());
        let is_rewinding = Checkpoint::read(checkpoint).get()?.is_some_and(|found| found.is_rewinding());
        if Role::of_key(role) != Role::Standby || is_rewinding {
            return Ok(None);
        }
        let Some(stored) = undo_log::read_head(&self.standby, keys, found.revision).await? else { return Ok(None) };
        let segment_keys = undo_log::segment_keys(&self.standby, keys, found.revision).await?;
        let (segments, obsolete) = stored.head.sort_keys(keys, &segment_keys);
        let mut retention = Retention::new(stored.head.clone(), segments);
        if let Some(span) = stored.head.span {
            match undo_log::recorder_at(&self.standby, state, &self.scope, span.cursor).await? {
                Ok(recorder) => {
                    retention.head.primary.clone_from(&recorder.checkpoint().primary);
                    self.feed.set_recorder(Some(recorder));
                }
                Err(ending) => {
                    log_ending(ending);
                    retention.end_span(ending, span.cursor, false, now_ms());
                }
            }
        }
        retention.head.reserve_percent = Some(self.quota.reserve_percent());
        retention.head.window_ms = self.config.window.as_millis() as u64;
        let space = Space::assumed(self.config.max_bytes);
        Ok(Some(OpenLog {
            keys: keys.clone(),
            idle: IdleHead::new(&stored.head),
            stored,
            retention,
            space,
            may_begin: false,
            waiting: None,
            latest: None,
            database_bytes: None,
            obsolete,
            obsolete_bytes: 0,
        }))
    }

    /// Updates the limit, frees the space of compacted segments, and removes old ones.
    async fn check_limits(&self, log: &mut OpenLog) -> Result<(), LogError> {
        let is_compacted = async |revision| undo_log::is_compacted(&self.standby, &self.fence.keys, revision).await;
        let (members, quotas) = statuses_and_quotas(&self.standby, STATUS_TIMEOUT).await;
        let last = if members.is_empty() { log.space } else { Space::assumed(self.config.max_bytes) };
        let space = Space::of(&quotas, self.config.max_bytes, self.quota.reserve_percent()).unwrap_or(last);
        // A span begins one check after manifests are written again, because a commit without one would end it.
        log.may_begin = !space.is_low && self.feed.wants_manifests();
        log.space = space;
        log.database_bytes = members.iter().map(|(_, member)| member.db_size_in_use_bytes.unsigned_abs()).max();
        let head = &mut log.retention.head;
        head.limit_bytes = log.space.limit_bytes;
        while let Some(&(deleted_at, _)) = head.uncompacted.first()
            && is_compacted(deleted_at - 1).await?
        {
            head.uncompacted.remove(0);
        }
        let span = head.span;
        let has_ended_spans = !head.ended.is_empty();
        if log.space.is_low && (span.is_some() || has_ended_spans) {
            warn!("the undo log is deleted, because the standby has too little space");
            self.feed.set_recorder(None);
            log.waiting = None;
            let removed = log.retention.give_way(now_ms());
            log.discard(&removed);
            return Ok(());
        }
        // While a segment waits for room, commands read its changes from the history. That ends with a compaction.
        if let Some((span, _)) = span.zip(log.blocked_segment())
            && is_compacted(span.cursor).await?
        {
            self.feed.interrupt(GapReason::Space);
        }
        if (has_ended_spans || !log.retention.is_empty()) && !self.is_needed_for_decision().await? {
            let removed = log.retention.trim(now_ms());
            log.discard(&removed);
        }
        Ok(())
    }

    /// Drops a segment that has waited for room for the whole window. An etcd that never compacts frees no room, so the
    /// log then only marks the part of its history that commands read.
    async fn skip_expired(&self, log: &mut OpenLog) -> Result<(), LogError> {
        let window_ms = log.retention.head.window_ms;
        if let Some(expired) = log.blocked_segment().filter(|segment| segment.end.at_ms + window_ms < now_ms())
            && !self.is_needed_for_decision().await?
        {
            log.waiting = None;
            let removed = log.retention.skip(&expired);
            log.discard(&removed);
        }
        Ok(())
    }

    /// Whether a run is unfinished or an approval is pending. Nothing expires then, because a failover may still need its
    /// target, and the deletions before the brake must stay restorable until the operator arrives.
    async fn is_needed_for_decision(&self) -> Result<bool, LogError> {
        let keys = [self.fence.keys.open_run.clone(), self.fence.keys.approval_request.clone()];
        Ok(self.standby.get_all(keys).await?.gets.iter().any(Option::is_some))
    }

    /// Stores the last entries of the span, if they fit, and ends it.
    async fn end_span(&self, log: &mut OpenLog, ending: Ending, end: StandbyRevision) -> Result<(), LogError> {
        log_ending(ending);
        // The first call stores a waiting segment, and the second one the entries after it.
        self.store(log, false).await?;
        self.store(log, true).await?;
        self.feed.set_recorder(None);
        let has_unstored = log.waiting.take().is_some();
        log.retention.end_span(ending, end, has_unstored, now_ms());
        Ok(())
    }

    /// Begins a new span as early as possible, unless a copy is running or there is no space.
    async fn begin(&self, log: &mut OpenLog) -> Result<(), LogError> {
        let after_copy = self.feed.take_start();
        if !log.may_begin {
            return Ok(());
        }
        let newest = self.standby.identity().await?.revision;
        let last = log.retention.head.ended.last();
        // A start from before the last ending would only lead to the same ending.
        let after_copy = after_copy.filter(|start| last.is_none_or(|last| *start >= last.end));
        // Each further commit of a release without an undo log would end the span again.
        let after_last = match last.filter(|last| last.ending != GapReason::Unrecorded.into()) {
            Some(last) => Some(
                undo_log::first_readable(&self.standby, &self.fence.keys, last.end, StandbyRevision(newest)).await?,
            ),
            None => None,
        };
        for start in after_last.into_iter().chain(after_copy).chain([StandbyRevision(newest)]) {
            let found = undo_log::recorder_at(&self.standby, &self.fence.keys, &self.scope, start).await;
            // After an error, the next attempt must not skip the changes since this revision.
            if let Ok(recorder) = found.inspect_err(|_| self.feed.begin_at(after_copy.unwrap_or(start)))?
                && !recorder.is_in_resync()
            {
                let earliest = Moment::of(recorder.checkpoint());
                info!(revision = earliest.revision.get(), "the undo log records the changes after this revision");
                log.retention.begin(earliest, start);
                log.latest = None;
                log.retention.head.primary.clone_from(&recorder.checkpoint().primary);
                self.feed.set_recorder(Some(recorder));
                break;
            }
        }
        Ok(())
    }

    /// Writes the head if it has changed, with the recorded entries if `takes_entries`. Then deletes obsolete keys.
    async fn store(&self, log: &mut OpenLog, takes_entries: bool) -> Result<(), LogError> {
        let is_cursor_recent = takes_entries && log.waiting.is_none();
        if is_cursor_recent && let Some(Unwritten { segment, cursor, position, latest }) = self.feed.take_unwritten() {
            log.latest = latest;
            if segment.is_empty() {
                log.retention.extend(cursor, None);
            } else {
                let packed = tokio::task::spawn_blocking(move || NewSegment::new(segment.compress(), cursor, position));
                log.waiting = Some(packed.await.expect("the compression does not panic"));
            }
        }
        let segment = log.waiting.take_if(|segment| log.retention.has_room_for(segment.info.bytes));
        match &segment {
            Some(segment) => log.retention.extend(segment.info.cursor, Some(segment.info)),
            None if log.waiting.is_some() => log.retention.on_full(now_ms()),
            None => {}
        }
        let head = &mut log.retention.head;
        if log.waiting.is_none() {
            head.latest = log.latest.take().or(head.latest);
        }
        if *head == log.stored.head {
            return Ok(());
        }
        // Commands read the history from the stored cursor on, so it must not be compacted.
        if !self.feed.is_flush_due()
            && log.idle.may_wait(&log.stored.head, head)
            && let Some(span) = log.stored.head.span
            && !undo_log::is_compacted(&self.standby, &self.fence.keys, span.cursor).await?
        {
            return Ok(());
        }
        if is_cursor_recent && head.span.map(|span| span.cursor) != log.stored.head.span.map(|span| span.cursor) {
            head.database_bytes = log.database_bytes;
        }
        if log.stored.head.full_ms.is_none()
            && let Some(warning) = Reach::new(head, None, now_ms()).warning()
        {
            warn!("{warning}");
        }
        self.quota.add_growth(segment.as_ref().map_or(0, |segment| segment.info.bytes as i64));
        let txn = Txn { compares: self.fence.leads_standby(), ..Txn::default() };
        let written = undo_log::commit(&self.standby, &log.keys, (head, log.stored.revision), segment.as_ref(), txn);
        let revision = written.await?.ok_or(LogError::Changed)?;
        head.on_stored(revision);
        log.stored = StoredHead { head: head.clone(), revision };
        log.idle = IdleHead::new(head);
        if !log.obsolete.is_empty() {
            // The last manifest can contain values too.
            log.obsolete.extend(log.retention.is_empty().then(|| log.keys.manifest.clone()));
            let revision = undo_log::delete_keys(&self.standby, &self.fence.leads_standby(), &log.obsolete)
                .await?
                .ok_or(LogError::Changed)?;
            log.obsolete.clear();
            log.retention.on_deleted(revision, std::mem::take(&mut log.obsolete_bytes), now_ms());
        }
        Ok(())
    }

    /// Watches the standby whenever the session's watch does not feed the recorder. Never returns.
    async fn watch(&self) {
        loop {
            if let Some(from) = self.feed.watch_needed_from() {
                match self.watch_from(from).await {
                    Err(WatchError::Compacted { .. }) => self.interrupt(from, GapReason::Compaction),
                    Err(WatchError::Client(Error::MessageTooLarge { .. })) => self.interrupt(from, GapReason::Space),
                    Err(error) => debug!(%error, "the undo log's watch has ended"),
                    Ok(()) => {}
                }
            }
            sleep(WATCH_CHECK_INTERVAL).await;
        }
    }

    async fn watch_from(&self, from: StandbyRevision) -> Result<(), WatchError> {
        let mut watch = self.standby.watch_ranges_with_previous(&self.scope.standby_ranges(), from.get()).await?;
        let mut assembler = Assembler::new(from);
        while self.feed.offer(&mut assembler, &watch.next().await?) && self.feed.watch_needed_from().is_some() {}
        Ok(())
    }

    /// Ends the span, unless the recorder has moved on since a watch from this revision began.
    fn interrupt(&self, from: StandbyRevision, reason: GapReason) {
        if self.feed.watch_needed_from() == Some(from) {
            self.feed.interrupt(reason);
        }
    }
}

fn log_ending(ending: Ending) {
    match ending {
        Ending::Resync | Ending::Promotion => info!(%ending, "a span of the undo log has ended; its values stay"),
        Ending::NewHistory | Ending::Unread | Ending::Gap(_) => {
            warn!(%ending, "the undo log has a gap; its earlier values stay")
        }
    }
}

impl OpenLog {
    /// The waiting segment, if there is still no room for it.
    fn blocked_segment(&self) -> Option<SegmentInfo> {
        self.waiting.as_ref().map(|segment| segment.info).filter(|info| !self.retention.has_room_for(info.bytes))
    }

    fn discard(&mut self, segments: &[SegmentInfo]) {
        self.obsolete.extend(segments.iter().flat_map(|segment| self.keys.all(segment)));
        self.obsolete_bytes += segments.iter().map(|segment| segment.bytes).sum::<u64>();
    }
}
