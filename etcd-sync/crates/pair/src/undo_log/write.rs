//! Writes and deletes parts of the undo log.

use bytes::Bytes;
use common_etcd::{Etcd, WriteError};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_undo_log::{Head, LogKeys, Moment, Segment, SegmentInfo};

use super::{LogError, segment_keys};

/// The size of one key of a segment. It fits into a request even if the standby has a low `--max-request-bytes`.
const PART_BYTES: usize = 60 << 10;

/// An outline is stored for a segment of this size, if it fits into one key and is this many times smaller.
const OUTLINED_BYTES_MIN: usize = 16 << 10;
const OUTLINE_RATIO_MIN: usize = 4;

/// A compressed segment that is not stored yet.
pub struct NewSegment {
    pub info: SegmentInfo,
    value: Bytes,
    outline: Option<Bytes>,
}

impl NewSegment {
    /// `cursor` is the standby's last revision in the segment, and `end` is the position after it.
    pub fn new(value: Bytes, cursor: StandbyRevision, end: Moment) -> NewSegment {
        let outline = (value.len() >= OUTLINED_BYTES_MIN).then(|| Segment::outline(&value)).flatten();
        let outline = outline.filter(|outline| outline.len() <= PART_BYTES.min(value.len() / OUTLINE_RATIO_MIN));
        let bytes = (value.len() + outline.as_ref().map_or(0, Bytes::len)) as u64;
        let parts = value.len().div_ceil(PART_BYTES) as u64;
        NewSegment { info: SegmentInfo { cursor, end, written_ms: now_ms(), bytes, parts }, value, outline }
    }
}

/// Stores a segment and the head that includes it, if the head's `mod_revision` is still `head_revision`. The compares of
/// `txn` fence every write, and its operations are applied together with the head. Returns the revision of that
/// transaction, or `None` if a compare failed.
pub async fn commit(
    standby: &Etcd,
    keys: &LogKeys,
    (head, head_revision): (&Head, StandbyRevision),
    segment: Option<&NewSegment>,
    mut txn: Txn,
) -> Result<Option<StandbyRevision>, WriteError> {
    txn.compares.push(Compare::ModRevision { key: keys.head.clone(), revision: head_revision.get() });
    let mut parts: Vec<Op> = segment.map_or_else(Vec::new, |NewSegment { info, value, outline }| {
        let values = value.chunks(PART_BYTES).map(|chunk| value.slice_ref(chunk));
        let outline = outline.clone().map(|outline| (keys.outline(info), outline));
        outline
            .into_iter()
            .chain(keys.parts(info).zip(values))
            .map(|(key, value)| Op::Put { key, value, lease: 0 })
            .collect()
    });
    txn.success.extend(parts.pop());
    txn.success.push(Op::Put { key: keys.head.clone(), value: head.encode(), lease: 0 });
    if apply_all(standby, &txn.compares, &parts).await?.is_none() {
        return Ok(None);
    }
    let reply = standby.txn(txn).await?;
    Ok(reply.succeeded.then_some(StandbyRevision(reply.revision)))
}

/// Deletes keys, and returns the revision of the last transaction. Returns `None` if a compare failed.
pub async fn delete_keys(
    standby: &Etcd,
    compares: &[Compare],
    keys: &[Bytes],
) -> Result<Option<StandbyRevision>, WriteError> {
    let deletions: Vec<Op> = keys.iter().map(|key| Op::Delete { key: key.clone() }).collect();
    apply_all(standby, compares, &deletions).await
}

/// Deletes the whole log.
pub async fn clear(standby: &Etcd, keys: &LogKeys, fence: &[Compare]) -> Result<(), LogError> {
    let (head, mut stored) = tokio::try_join!(standby.get(&keys.head), segment_keys(standby, keys, 0))?;
    if head.0.is_none() && stored.is_empty() {
        return Ok(());
    }
    stored.insert(0, keys.head.clone());
    stored.push(keys.manifest.clone());
    delete_keys(standby, fence, &stored).await?;
    Ok(())
}

/// Applies operations in as many transactions as needed. Returns the last revision (0 without operations), or `None` if a
/// compare failed.
pub(crate) async fn apply_all(
    standby: &Etcd,
    compares: &[Compare],
    mut ops: &[Op],
) -> Result<Option<StandbyRevision>, WriteError> {
    let mut revision = 0;
    while !ops.is_empty() {
        let txn = |some: &[Op]| Txn { compares: compares.to_vec(), success: some.to_vec(), failure: vec![] };
        let reply = standby.txn_batch(&mut ops, txn).await.1?;
        if !reply.succeeded {
            return Ok(None);
        }
        revision = reply.revision;
    }
    Ok(Some(StandbyRevision(revision)))
}
