//! Reads the current span of the undo log. The changes after its last segment come from the standby's history.

use std::sync::Arc;
use std::time::{Duration, Instant};

use common_etcd::{Error, Etcd};
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_undo_log::{Ending, GapReason, LogKeys, Moment, Reach, Recorder, UndoLog};

use super::history::{is_compacted, record_since};
use super::segments::{Segments, check_size};
use super::{LogError, StoredHead, read_head, segment_keys};
use crate::record::snapshot::read_snapshot;

/// How long to wait for a running leader to write the changes that it has in memory. It does so every five seconds.
pub(super) const LEADER_WAIT: Duration = Duration::from_secs(8);
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The undo log up to a revision of the standby.
pub struct LoadedLog {
    pub log: UndoLog,
    /// The link's record at that revision.
    pub record: ClusterSnapshot,
    pub head: StoredHead,
    /// The recorder after the last entry. It knows the standby's local keys.
    pub recorder: Recorder,
    /// False if other clients' changes during an interrupted rewind were compacted.
    pub is_complete: bool,
    /// Loads the values that [`LogPart::Since`] omits.
    pub segments: Segments,
}

/// The segments that [`load`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogPart {
    Whole,
    /// The segments that were written from this time on, in Unix milliseconds. They are not enough for a replay, and
    /// may lack their values until [`Segments::load_values`].
    Since(UnixMs),
    /// Only the changes that are not stored yet. They are not enough for a replay.
    Unstored,
}

/// Reads the log.
///
/// # Errors
/// [`LogError::Unavailable`] if the link has no log, or if it does not reach the standby's current state.
pub async fn load(standby: &Etcd, keys: &StateKeys, scope: &Arc<Scope>, part: LogPart) -> Result<LoadedLog, LogError> {
    let deadline = Instant::now() + LEADER_WAIT;
    loop {
        let record = read_snapshot(standby, keys).await?;
        let has_leader = is_recording(&record)?;
        match load_at(standby, keys, scope, record, part).await {
            Err(LogError::Unavailable(reach)) if reach.enabled && has_leader && Instant::now() < deadline => {}
            Err(LogError::Etcd(Error::Compacted { .. })) if Instant::now() < deadline => {}
            loaded => return loaded,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Whether a leader may have changes in memory that it stores soon.
pub(super) fn is_recording(record: &ClusterSnapshot) -> Result<bool, LogError> {
    let is_streaming = record.checkpoint.get()?.is_some_and(|checkpoint| checkpoint.phase == Phase::Streaming);
    Ok(is_streaming && !record.candidates.is_empty() && record.role() == Role::Standby)
}

async fn load_at(
    standby: &Etcd,
    keys: &StateKeys,
    scope: &Arc<Scope>,
    record: ClusterSnapshot,
    part: LogPart,
) -> Result<LoadedLog, LogError> {
    let log_keys = LogKeys::new(keys);
    let stored = read_head(standby, &log_keys, record.revision.get()).await?;
    let stored = stored.ok_or_else(|| LogError::Unavailable(Box::default()))?;
    let unavailable = |reason| LogError::Unavailable(Box::new(Reach::new(&stored.head, reason, now_ms())));
    let (Some(span), Some(checkpoint)) = (stored.head.span, record.checkpoint.get()?) else {
        return Err(unavailable(None));
    };
    let mut reader = Segments::new(standby, &log_keys, record.revision.get());
    let mut segments = Vec::new();
    if part != LogPart::Unstored {
        let (mut wanted, _) =
            stored.head.sort_keys(&log_keys, &segment_keys(standby, &log_keys, record.revision.get()).await?);
        wanted.retain(|segment| span.contains(segment));
        check_size(&wanted, stored.head.bytes)?;
        segments = if let LogPart::Since(since_ms) = part {
            wanted.retain(|segment| segment.written_ms >= since_ms);
            reader.read_outlines(&wanted).await?
        } else {
            reader.read(&wanted).await?
        };
    }
    let mut recorded = record_since(standby, keys, scope, span.cursor, record.revision).await?;
    // The log was complete when the rewind stopped replication, so the history since has no change of the primary.
    let ending = recorded.as_ref().map_or_else(|ending| Some(*ending), |(recorder, _)| ending_of(recorder));
    let is_complete = !(checkpoint.is_rewinding() && ending == Some(GapReason::Compaction.into()));
    if !is_complete {
        recorded = record_since(standby, keys, scope, record.revision, record.revision).await?;
    }
    let recorded = recorded.and_then(|found| ending_of(&found.0).map_or(Ok(found), Err));
    let (recorder, newest) = recorded.map_err(|ending| unavailable(Some(ending.gap_reason())))?;
    segments.extend(newest);
    let latest = checkpoint.applied();
    let applied = Moment { revision: latest, at_ms: checkpoint.at_ms };
    let complete_ms = UndoLog::complete_until(applied, record.primary_contact.as_ref());
    let log =
        UndoLog { earliest: span.earliest, latest, complete_ms, resync_revision: PrimaryRevision::ZERO, segments };
    Ok(LoadedLog { log, record, head: stored, recorder, is_complete, segments: reader })
}

/// The reason why a recorder's entries do not lead to the standby's present state.
pub(super) fn ending_of(recorder: &Recorder) -> Option<Ending> {
    recorder.end().map(|(ending, _)| ending).or(recorder.is_in_resync().then_some(GapReason::Copy.into()))
}

/// Finds the earliest moment that can be reached, without reading the segments.
pub async fn reach(standby: &Etcd, keys: &StateKeys, record: &ClusterSnapshot) -> Result<Reach, LogError> {
    let checkpoint = record.checkpoint.known();
    let checkpoint = checkpoint.as_ref();
    let Some(StoredHead { head, .. }) = read_head(standby, &LogKeys::new(keys), 0).await? else {
        return Ok(Reach::default());
    };
    let interruption = match head.span {
        None => None,
        Some(_) if checkpoint.is_some_and(Checkpoint::is_rewinding) => None,
        Some(_) if checkpoint.is_none_or(|checkpoint| checkpoint.phase != Phase::Streaming) => Some(GapReason::Copy),
        Some(span) => is_compacted(standby, keys, span.cursor).await?.then_some(GapReason::Compaction),
    };
    Ok(Reach { paused_kinds: record.paused_kinds.resources(), ..Reach::new(&head, interruption, now_ms()) })
}
