//! Records the standby's history from a past revision.

use std::sync::Arc;

use bytes::Bytes;
use common_etcd::{Error, Etcd, WatchError, WatchMessage};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::link::state::{Checkpoint, Phase, ROLE_STANDBY, StateKeys};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_undo_log::{Assembler, Blob, Ending, GapReason, Recorder};

use super::{LogError, local_keys};
use crate::cluster::headroom;
use crate::cluster::history_size;
use crate::cluster::read::{Scan, get_at};
use crate::spool::Spool;

/// Entries of the ledger in the first page.
const KEYS_PAGE: i64 = 2_000;

/// The uncompressed size at which the entries from the history are compressed.
const SEGMENT_BYTES: usize = 4 << 20;

/// Creates a recorder that continues after a revision of the standby, or returns the reason why none can.
pub async fn recorder_at(
    standby: &Etcd,
    keys: &StateKeys,
    scope: &Arc<Scope>,
    revision: StandbyRevision,
) -> Result<Result<Recorder, Ending>, LogError> {
    Ok(record_since(standby, keys, scope, revision, revision).await?.map(|(recorder, _)| recorder))
}

/// Whether the standby has compacted past a revision.
pub async fn is_compacted(standby: &Etcd, keys: &StateKeys, revision: StandbyRevision) -> Result<bool, Error> {
    Ok(!headroom::readable(standby, keys.checkpoint.clone(), revision.get()).await?)
}

/// The first revision from `wanted` on that the standby has not compacted, and at most its `newest`.
pub async fn first_readable(
    standby: &Etcd,
    keys: &StateKeys,
    wanted: StandbyRevision,
    newest: StandbyRevision,
) -> Result<StandbyRevision, Error> {
    if wanted >= newest || !is_compacted(standby, keys, wanted).await? {
        return Ok(wanted.min(newest));
    }
    let mut compacted = wanted;
    let mut readable = newest;
    while compacted + 1 < readable {
        let middle = compacted + (readable - compacted) / 2;
        if is_compacted(standby, keys, middle).await? { compacted = middle } else { readable = middle }
    }
    Ok(readable)
}

/// Records the standby's history after revision `after`, up to `until` or to the [end of the span](Recorder::end).
/// Returns the recorder and the compressed segments, or the reason why nothing of that history can be recorded.
pub(super) async fn record_since(
    standby: &Etcd,
    keys: &StateKeys,
    scope: &Arc<Scope>,
    after: StandbyRevision,
    until: StandbyRevision,
) -> Result<Result<(Recorder, Vec<Blob>), Ending>, LogError> {
    let mut earliest = StandbyRevision::ZERO;
    loop {
        let mut recorder = match read_state(standby, keys, scope, after).await? {
            Ok(recorder) => recorder,
            Err(reason) => return Ok(Err(reason)),
        };
        // The history up to `after` only completes the local keys, so any part of it may be skipped.
        let mut watch_after = recorder.ledger_revision().max(earliest);
        // The ledger is not updated during an outage or a pause, so that history can be long.
        if !history_size::is_short(standby, after - watch_after, None).await {
            match Box::pin(local_keys::complete(standby, keys, scope, &mut recorder)).await {
                Err(Error::Compacted { .. }) => return Ok(Err(GapReason::Compaction.into())),
                completed => completed?,
            }
            watch_after = after;
        }
        earliest = match watch(standby, scope, &mut recorder, watch_after, until).await {
            Err(WatchError::Compacted { compact_revision, .. }) if watch_after < after => {
                StandbyRevision(compact_revision.clamp((watch_after + 1).get(), after.get()))
            }
            Err(WatchError::Client(Error::MessageTooLarge { .. })) if watch_after < after => after,
            Err(WatchError::Compacted { .. }) => return Ok(Err(GapReason::Compaction.into())),
            recorded => return Ok(Ok((recorder, recorded?))),
        };
    }
}

/// Passes the revisions after `after`, up to `until`, to the recorder. Returns the compressed segments.
async fn watch(
    standby: &Etcd,
    scope: &Scope,
    recorder: &mut Recorder,
    after: StandbyRevision,
    until: StandbyRevision,
) -> Result<Vec<Blob>, WatchError> {
    if after >= until {
        return Ok(Vec::new());
    }
    let mut watch = standby.watch_ranges_with_previous(&scope.standby_ranges(), (after + 1).get()).await?;
    let mut assembler = Assembler::new(after + 1);
    let mut spool = Spool::default();
    let mut segments = Vec::new();
    let mut reached = after;
    while reached < until {
        let revisions = match watch.next().await? {
            WatchMessage::Events { events, previous, complete } => assembler.on_events(&events, &previous, complete),
            WatchMessage::Progress { revision } => vec![assembler.on_progress(StandbyRevision(revision))],
        };
        reached = revisions.last().map_or(reached, |last| last.revision);
        for revision in revisions.iter().filter(|revision| revision.revision <= until) {
            if revision.revision <= recorder.seen() {
                recorder.track_local(revision);
            } else if recorder.observe(revision).is_err() {
                reached = until;
                break;
            }
        }
        let bytes = recorder.unwritten_bytes();
        if bytes >= SEGMENT_BYTES || (reached >= until && bytes > 0) {
            segments.push(spool.keep(&recorder.take_segment().0.compress()));
        }
    }
    Ok(segments)
}

/// Creates a recorder from the link's stored state at a revision.
async fn read_state(
    standby: &Etcd,
    keys: &StateKeys,
    scope: &Arc<Scope>,
    revision: StandbyRevision,
) -> Result<Result<Recorder, Ending>, LogError> {
    let value = |key: &Bytes| get_at(standby, key.clone(), revision.get());
    let ledger = Scan::keys(standby, [KeyRange::prefix(&keys.local_prefix)], KEYS_PAGE).at(revision.get());
    let local = ledger.map::<_, Vec<Bytes>>(|kv| Bytes::copy_from_slice(&kv.key[keys.local_prefix.len()..]));
    let (role, checkpoint, contact, local) =
        match tokio::try_join!(value(&keys.role), value(&keys.checkpoint), value(&keys.primary_contact), local) {
            Err(Error::Compacted { .. }) => return Ok(Err(GapReason::Compaction.into())),
            read => read?,
        };
    let checkpoint = Checkpoint::read(checkpoint.as_ref()).get()?;
    if role.is_some_and(|role| role.value != ROLE_STANDBY) {
        return Ok(Err(Ending::Promotion));
    }
    let Some(checkpoint) = checkpoint.filter(|checkpoint| checkpoint.phase != Phase::FirstSync) else {
        return Ok(Err(GapReason::Copy.into()));
    };
    let contact = contact.and_then(|kv| serde_json::from_slice(&kv.value).ok());
    Ok(Ok(Recorder::new(Arc::clone(scope), keys, revision, checkpoint, contact, local)))
}
