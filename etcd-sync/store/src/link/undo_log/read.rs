//! Reads the undo log. The changes after its last segment come from the standby's history.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::scope::Scope;
use etcd_sync_undo_log::{Damaged, GapReason, Head, LogKeys, Moment, Reach, Recorder, UndoLog};
use futures_util::TryStreamExt;

use super::history::{is_recordable, record_since};
use super::{LogError, StoredHead, read_head, segment_keys};
use crate::link::record::Record;

/// How long to wait for a running leader to write the changes that it has in memory. It does so every five seconds.
const LEADER_WAIT: Duration = Duration::from_secs(8);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The undo log up to a revision of the standby.
pub struct LoadedLog {
    pub log: UndoLog,
    /// The link's record at that revision.
    pub record: Record,
    pub head: StoredHead,
    /// The recorder after the last entry. It knows the standby's local keys.
    pub recorder: Recorder,
    /// False if other clients' changes during an interrupted rewind were compacted.
    pub is_complete: bool,
}

/// The segments that [`load`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogPart {
    Whole,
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
        let record = Record::read(standby, keys).await?;
        let is_streaming = record.checkpoint()?.is_some_and(|checkpoint| checkpoint.phase == Phase::Streaming);
        let has_leader = is_streaming && !record.candidates.is_empty();
        match load_at(standby, keys, scope, record, part).await {
            Err(LogError::Unavailable(reach)) if reach.enabled && has_leader && Instant::now() < deadline => {}
            Err(LogError::Etcd(Error::Compacted { .. })) if Instant::now() < deadline => {}
            loaded => return loaded,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn load_at(
    standby: &Etcd,
    keys: &StateKeys,
    scope: &Arc<Scope>,
    record: Record,
    part: LogPart,
) -> Result<LoadedLog, LogError> {
    let log_keys = LogKeys::new(keys);
    let stored = read_head(standby, &log_keys, record.revision).await?;
    let stored = stored.ok_or_else(|| LogError::Unavailable(Box::default()))?;
    let unavailable = |reason| LogError::Unavailable(Box::new(Reach::new(&stored.head, reason, now_ms())));
    let (Some(span), Some(checkpoint)) = (stored.head.span, record.checkpoint()?) else {
        return Err(unavailable(None));
    };
    let mut segments = match part {
        LogPart::Whole => read_segments(standby, &log_keys, &stored.head, record.revision).await?,
        LogPart::Unstored => Vec::new(),
    };
    let mut recorded = record_since(standby, keys, scope, span.cursor, record.revision).await?;
    // The log was complete when the rewind stopped replication, so the history since has no change of the primary.
    let is_complete = !(checkpoint.is_rewinding() && matches!(recorded, Err(GapReason::Compaction)));
    if !is_complete {
        recorded = record_since(standby, keys, scope, record.revision, record.revision).await?;
    }
    let (recorder, newest) = recorded.map_err(|reason| unavailable(Some(reason)))?;
    segments.extend(newest);
    let latest = checkpoint.applied();
    let applied = Moment { revision: latest, at_ms: checkpoint.at_ms };
    let complete_ms = UndoLog::complete_until(applied, record.primary_contact.as_ref());
    let log = UndoLog { earliest: span.earliest, latest, complete_ms, segments };
    Ok(LoadedLog { log, record, head: stored, recorder, is_complete })
}

async fn read_segments(
    standby: &Etcd,
    keys: &LogKeys,
    head: &Head,
    revision: Revision,
) -> Result<Vec<Bytes>, LogError> {
    let (segments, _) = head.sort_keys(keys, &segment_keys(standby, keys, revision).await?);
    if segments.iter().map(|segment| segment.bytes).sum::<u64>() != head.bytes {
        return Err(Damaged.into());
    }
    let part_keys: Vec<Bytes> = segments.iter().flat_map(|segment| keys.parts(segment)).collect();
    let mut parts = standby.get_many(part_keys, revision);
    let mut values = Vec::new();
    for segment in &segments {
        let mut value = Vec::new();
        for _ in 0..segment.parts {
            value.extend_from_slice(&parts.try_next().await?.flatten().ok_or(Damaged)?.value);
        }
        values.push(value.into());
    }
    Ok(values)
}

/// Finds the earliest moment that can be reached, without reading the segments.
pub async fn reach(standby: &Etcd, keys: &StateKeys, record: &Record) -> Result<Reach, LogError> {
    let checkpoint = record.checkpoint().ok().flatten();
    let checkpoint = checkpoint.as_ref();
    let Some(StoredHead { head, .. }) = read_head(standby, &LogKeys::new(keys), 0).await? else {
        return Ok(Reach::default());
    };
    let interruption = match head.span {
        None => None,
        Some(_) if checkpoint.is_some_and(Checkpoint::is_rewinding) => None,
        Some(_) if !checkpoint.is_some_and(is_recordable) => Some(GapReason::Copy),
        Some(span) => is_compacted(standby, keys, span.cursor).await?.then_some(GapReason::Compaction),
    };
    Ok(Reach { paused_kinds: record.paused_kinds.resources(), ..Reach::new(&head, interruption, now_ms()) })
}

/// Whether the standby has compacted past a revision.
pub async fn is_compacted(standby: &Etcd, keys: &StateKeys, revision: Revision) -> Result<bool, Error> {
    match standby.read(ReadRange::single(keys.checkpoint.clone(), true, revision)).await {
        Err(Error::Compacted { .. }) => Ok(true),
        read => read.map(|_| false),
    }
}
