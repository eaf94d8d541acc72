//! Reads the undo log. The changes after its last segment come from the standby's history.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common_etcd::{Error, Etcd, WatchError, WatchMessage};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::scope::Scope;
use etcd_sync_undo_log::{Assembler, Damaged, GapReason, Head, LogKeys, Moment, Reach, Recorder, UndoLog};
use futures_util::TryStreamExt;

use super::{KEYS_PAGE, LogError, StoredHead, read_head, segment_keys};
use crate::link::record::Record;

/// How long to wait for a running leader to write the changes that it has in memory. It does so every five seconds.
const LEADER_WAIT: Duration = Duration::from_secs(8);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The uncompressed size at which the entries from the history are compressed.
const SEGMENT_BYTES: usize = 4 << 20;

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

/// Records the standby's history after revision `after`, up to `until`. Returns the recorder and the compressed segments,
/// or the reason why that history cannot be recorded.
async fn record_since(
    standby: &Etcd,
    keys: &StateKeys,
    scope: &Arc<Scope>,
    after: Revision,
    until: Revision,
) -> Result<Result<(Recorder, Vec<Bytes>), GapReason>, LogError> {
    let mut recorder = match recorder_at(standby, keys, scope, after).await? {
        Ok(recorder) if after < until => recorder,
        recorder => return Ok(recorder.map(|recorder| (recorder, Vec::new()))),
    };
    let mut watch = standby.watch_ranges_with_previous(&scope.standby_ranges(), after + 1).await?;
    let (mut assembler, mut segments, mut reached) = (Assembler::new(after + 1), Vec::new(), after);
    while reached < until {
        let revisions = match watch.next().await {
            Ok(WatchMessage::Events { events, previous, complete }) => {
                assembler.on_events(&events, &previous, complete)
            }
            Ok(WatchMessage::Progress { revision }) => vec![assembler.on_progress(revision)],
            Err(WatchError::Compacted { .. }) => return Ok(Err(GapReason::Compaction)),
            Err(error) => return Err(error.into()),
        };
        reached = revisions.last().map_or(reached, |last| last.revision);
        for revision in revisions.iter().filter(|revision| revision.revision <= until) {
            if let Err(reason) = recorder.observe(revision) {
                return Ok(Err(reason));
            }
        }
        let bytes = recorder.unwritten_bytes();
        if bytes >= SEGMENT_BYTES || (reached >= until && bytes > 0) {
            segments.push(recorder.take_segment().0.compress());
        }
    }
    Ok(Ok((recorder, segments)))
}

/// Creates a recorder that continues after a revision of the standby, or returns the reason why none can.
pub async fn recorder_at(
    standby: &Etcd,
    keys: &StateKeys,
    scope: &Arc<Scope>,
    revision: Revision,
) -> Result<Result<Recorder, GapReason>, LogError> {
    let value = async |key: &Bytes| {
        Ok::<_, Error>(
            standby.read(ReadRange::single(key.clone(), false, revision)).await?.kvs.pop().map(|kv| kv.value),
        )
    };
    let local = async {
        let range = KeyRange::prefix(&keys.local_prefix);
        let mut pages = standby.pages(ReadRange { range, limit: KEYS_PAGE, keys_only: true, revision });
        let mut local = Vec::new();
        while let Some(page) = pages.next().await? {
            local.extend(page.kvs.iter().map(|kv| Bytes::copy_from_slice(&kv.key[keys.local_prefix.len()..])));
        }
        Ok(local)
    };
    let (checkpoint, contact, local) =
        match tokio::try_join!(value(&keys.checkpoint), value(&keys.primary_contact), local) {
            Err(Error::Compacted { .. }) => return Ok(Err(GapReason::Compaction)),
            read => read?,
        };
    let checkpoint = checkpoint.map(|value| Checkpoint::decode(&value)).transpose()?;
    let Some(checkpoint) = checkpoint.filter(is_recordable) else { return Ok(Err(GapReason::Copy)) };
    let contact = contact.and_then(|value| serde_json::from_slice(&value).ok());
    Ok(Ok(Recorder::new(Arc::clone(scope), keys, revision, checkpoint, contact, local)))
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

fn is_recordable(checkpoint: &Checkpoint) -> bool {
    checkpoint.phase == Phase::Streaming || checkpoint.is_rewinding()
}
