//! Reads all spans of a cluster's undo log, for `rewind list` and `rewind restore`.

use std::sync::Arc;
use std::time::Instant;

use common_etcd::{Error, Etcd};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_undo_log::{
    Blob, Ending, GapReason, Head, History, LogKeys, Moment, Part, Reach, Retention, Span, UndoLog,
};

use super::history::{first_readable, is_compacted, record_since, recorder_at};
use super::read::{LEADER_WAIT, RETRY_PAUSE, ending_of, is_recording};
use super::segments::{Segments, check_size};
use super::{LogError, read_head, segment_keys};
use crate::cluster::history_size;
use crate::record::snapshot::read_snapshot;

/// The undo log of a cluster, which may be a standby or promoted.
pub struct AllSpans {
    /// Oldest first. Empty if the cluster has recorded nothing.
    pub histories: Vec<History>,
    /// The link's record at the revision at which the log was read.
    pub record: ClusterSnapshot,
    pub reach: Reach,
    /// The histories lack their values until [`Segments::load_values`].
    pub segments: Segments,
}

/// Reading a long history of a cluster that serves users blocks their writes. So without `reads_long_history`, a span
/// that needs it ends with [`Ending::Unread`].
pub async fn load_all(
    etcd: &Etcd,
    keys: &StateKeys,
    scope: &Arc<Scope>,
    reads_long_history: bool,
) -> Result<AllSpans, LogError> {
    let deadline = Instant::now() + LEADER_WAIT;
    loop {
        let record = read_snapshot(etcd, keys).await?;
        let may_wait = Instant::now() < deadline;
        let may_stall = record.role() == Role::Standby || reads_long_history;
        let log_keys = LogKeys::new(keys);
        let segments = Segments::new(etcd, &log_keys, record.revision.get());
        let mut reader = Reader { etcd, keys, log_keys, scope, revision: record.revision, may_stall, segments };
        match reader.read(may_wait && is_recording(&record)?).await {
            Ok(Some((parts, reach))) => {
                return Ok(AllSpans { histories: History::split(parts), record, reach, segments: reader.segments });
            }
            Ok(None) => {}
            Err(LogError::Etcd(Error::Compacted { .. })) if may_wait => {}
            Err(error) => return Err(error),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

struct Reader<'a> {
    etcd: &'a Etcd,
    keys: &'a StateKeys,
    log_keys: LogKeys,
    scope: &'a Arc<Scope>,
    revision: StandbyRevision,
    /// The cluster serves no users, or the operator accepts that their writes wait.
    may_stall: bool,
    segments: Segments,
}

impl Reader<'_> {
    /// With `awaits_leader`, returns `None` while the leader has more changes than the standby.
    async fn read(&mut self, awaits_leader: bool) -> Result<Option<(Vec<Part>, Reach)>, LogError> {
        let Some(stored) = read_head(self.etcd, &self.log_keys, self.revision.get()).await? else {
            return Ok(Some(Default::default()));
        };
        let is_behind = match stored.head.span {
            Some(span) => is_compacted(self.etcd, self.keys, span.cursor).await?,
            None => true,
        };
        if is_behind && awaits_leader {
            return Ok(None);
        }
        let stored_keys = segment_keys(self.etcd, &self.log_keys, self.revision.get()).await?;
        let (segments, _) = stored.head.sort_keys(&self.log_keys, &stored_keys);
        let log = Retention::new(stored.head, segments);
        let mut parts = self.read_ended(&log).await?;
        let mut interruption = None;
        if let Some((span, latest)) = log.head.span.zip(log.latest()) {
            let segments = self.read_stored(&log, span, log.head.bytes).await?;
            let current =
                self.read_current(&log.head, part(span.earliest, latest, log.head.primary, segments), span).await?;
            interruption = current.first().and_then(|first| first.ending).map(Ending::gap_reason);
            parts.extend(current);
        }
        Ok(Some((parts, Reach::new(&log.head, interruption, now_ms()))))
    }

    async fn read_ended(&mut self, log: &Retention) -> Result<Vec<Part>, LogError> {
        let mut parts = Vec::new();
        for (index, ended) in log.head.ended.iter().enumerate().filter(|(_, ended)| !ended.has_expired(now_ms())) {
            let segments = self.read_stored(log, ended.span, ended.bytes).await?;
            let mut part = part(ended.span.earliest, ended.latest, ended.primary, segments);
            if ended.has_unstored {
                self.add_unstored(&log.head, &mut part, ended.span.cursor, ended.end).await?;
            }
            let next = log.head.ended.get(index + 1).map(|next| next.span).or(log.head.span);
            part.ending = Some(match ended.ending {
                Ending::Resync if next.is_none_or(|next| next.start != ended.end) => GapReason::Copy.into(),
                Ending::Resync => part.ending.unwrap_or(Ending::Resync),
                // The unstored changes may be compacted, or end before the promotion. No span has the rest.
                Ending::Promotion => match part.ending {
                    Some(Ending::Resync) => GapReason::Copy.into(),
                    ending => ending.unwrap_or(Ending::Promotion),
                },
                ending => ending,
            });
            parts.push(part);
        }
        Ok(parts)
    }

    /// Completes the current span, and adds the later ones that no leader has stored yet.
    async fn read_current(&self, head: &Head, mut current: Part, span: Span) -> Result<Vec<Part>, LogError> {
        let mut parts = Vec::new();
        let mut cursor = span.cursor;
        loop {
            let end = self.add_unstored(head, &mut current, cursor, self.revision).await?;
            if end <= cursor || !matches!(current.ending, Some(Ending::Resync | Ending::Gap(GapReason::Compaction))) {
                break;
            }
            cursor = first_readable(self.etcd, self.keys, end, self.revision).await?;
            if cursor != end {
                current.ending = Some(GapReason::Compaction.into());
            }
            let next = recorder_at(self.etcd, self.keys, self.scope, cursor).await?;
            let Some(next) = next.ok().filter(|next| !next.is_in_resync()) else { break };
            let earliest = Moment::of(next.checkpoint());
            parts.push(current);
            current = part(earliest, earliest, next.checkpoint().primary, Vec::new());
        }
        parts.push(current);
        Ok(parts)
    }

    async fn read_stored(&mut self, log: &Retention, span: Span, bytes: u64) -> Result<Vec<Blob>, LogError> {
        let segments: Vec<_> = log.segments_of(span).copied().collect();
        check_size(&segments, bytes)?;
        self.segments.read_outlines(&segments).await
    }

    /// etcd refuses a watch from a compacted revision without loading anything.
    async fn may_read_history(&self, head: &Head, after: StandbyRevision) -> Result<bool, Error> {
        Ok(self.may_stall
            || history_size::is_short(self.etcd, self.revision - after, head.database_bytes_at(after)).await
            || is_compacted(self.etcd, self.keys, after).await?)
    }

    /// Adds the changes from the standby's history, and sets the ending. Returns the standby's revision at which they end.
    async fn add_unstored(
        &self,
        head: &Head,
        part: &mut Part,
        cursor: StandbyRevision,
        until: StandbyRevision,
    ) -> Result<StandbyRevision, LogError> {
        if !self.may_read_history(head, cursor).await? {
            part.ending = Some(Ending::Unread);
            return Ok(cursor);
        }
        let (recorder, segments) = match record_since(self.etcd, self.keys, self.scope, cursor, until).await? {
            Ok(recorded) => recorded,
            Err(ending) => {
                part.ending = Some(ending);
                return Ok(until.min(cursor + 1));
            }
        };
        part.log.segments.extend(segments);
        part.primary.clone_from(&recorder.checkpoint().primary);
        part.ending = ending_of(&recorder);
        if let Some(latest) = recorder.latest() {
            part.log.latest = latest.revision;
            part.log.complete_ms = latest.at_ms;
        }
        Ok(recorder.end().map_or(until, |(_, end)| end))
    }
}

fn part(earliest: Moment, latest: Moment, primary: ClusterId, segments: Vec<Blob>) -> Part {
    let log = UndoLog {
        earliest,
        latest: latest.revision,
        complete_ms: latest.at_ms,
        resync_revision: PrimaryRevision::ZERO,
        segments,
    };
    Part { log, primary: primary.to_owned(), ending: None }
}
