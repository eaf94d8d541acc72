//! Bounds the undo log by age and by size.
//!
//! A deleted segment takes space until the standby compacts. Segments are therefore deleted from half of the limit on, which
//! leaves the other half for the deleted ones.

use std::collections::VecDeque;

use common_text::UnixMs;
use etcd_sync_core::revision::StandbyRevision;

use crate::head::{Gap, Head};
use crate::keys::SegmentInfo;
use crate::moment::Moment;
use crate::span::{EndedSpan, Ending, GapReason, Span};

/// Segments younger than this are never deleted to make room, so that a mass deletion does not displace its own beginning.
const PROTECTED_MS: u64 = 10 * 60 * 1_000;

/// Maximum length of [`Head::uncompacted`]. Beyond it, deletions are added to the last entry.
const UNCOMPACTED_MAX: usize = 16;

/// Maximum length of [`Head::ended`], which bounds the size of the head.
const ENDED_SPANS_MAX: usize = 256;

/// Deletions within this time share an entry of [`Head::uncompacted`]. [`Head::full_ms`] has the same precision.
const UPDATE_INTERVAL_MS: u64 = 60_000;

/// The head and the segments of a log, as its leader tracks them.
#[derive(Clone, Debug)]
pub struct Retention {
    pub head: Head,
    segments: VecDeque<SegmentInfo>,
    /// The time of the first deletion in the last entry of [`Head::uncompacted`].
    last_entry_ms: UnixMs,
}

impl Retention {
    /// Forgets the spans whose segments a lease has deleted.
    pub fn new(mut head: Head, segments: Vec<SegmentInfo>) -> Retention {
        head.ended.retain(|ended| {
            ended.expires_ms.is_none() || ended.bytes == 0 || segments.iter().any(|one| ended.span.contains(one))
        });
        Retention { head, segments: segments.into(), last_entry_ms: UnixMs::ZERO }
    }

    /// The segments of a span, oldest first.
    pub fn segments_of(&self, span: Span) -> impl Iterator<Item = &SegmentInfo> {
        self.segments.iter().filter(move |segment| span.contains(segment))
    }

    /// The last moment that the stored part of the current span can reconstruct.
    pub fn latest(&self) -> Option<Moment> {
        let span = self.head.span?;
        let of_last_segment = || self.segments_of(span).last().map_or(span.earliest, |segment| segment.end);
        Some(self.head.latest.unwrap_or_else(of_last_segment))
    }

    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// Begins to record after the standby's revision `cursor`.
    pub fn begin(&mut self, earliest: Moment, cursor: StandbyRevision) {
        self.head.span = Some(Span { earliest, start: cursor, cursor });
        self.head.latest = Some(earliest);
    }

    /// Whether the limit leaves room for a segment of this size.
    pub fn has_room_for(&self, bytes: u64) -> bool {
        let uncompacted: u64 = self.head.uncompacted.iter().map(|(_, bytes)| bytes).sum();
        self.head.total_bytes() + uncompacted + bytes <= self.head.limit_bytes
    }

    /// Extends the log up to the standby's revision `cursor`, with a segment if there were entries.
    pub fn extend(&mut self, cursor: StandbyRevision, segment: Option<SegmentInfo>) {
        self.head.extend(cursor, segment.as_ref());
        self.segments.extend(segment);
    }

    /// Records that the size limit is reached.
    pub fn on_full(&mut self, now_ms: UnixMs) {
        if self.head.full_ms.is_none_or(|at_ms| now_ms >= at_ms + UPDATE_INTERVAL_MS) {
            self.head.full_ms = Some(now_ms);
        }
    }

    /// Removes and returns the segments that are too old, or that must make room.
    pub fn trim(&mut self, now_ms: UnixMs) -> Vec<SegmentInfo> {
        let mut removed = Vec::new();
        while let Some(oldest) = self.segments.front().copied() {
            let age_ms = now_ms.ms_since(oldest.written_ms);
            if age_ms < self.head.window_ms {
                let is_large = age_ms >= PROTECTED_MS && self.head.total_bytes() > self.head.limit_bytes / 2;
                if !is_large && self.head.ended.len() <= ENDED_SPANS_MAX {
                    break;
                }
                self.on_full(now_ms);
            }
            self.remove_oldest(oldest);
            removed.push(oldest);
        }
        while let Some(oldest) = self.head.ended.first()
            && oldest.bytes == 0
            && (oldest.ended_ms + self.head.window_ms <= now_ms || self.head.ended.len() > ENDED_SPANS_MAX)
        {
            self.head.ended.remove(0);
        }
        self.head.full_ms.take_if(|at_ms| now_ms.ms_since(*at_ms) > self.head.window_ms);
        removed
    }

    fn remove_oldest(&mut self, oldest: SegmentInfo) {
        self.segments.pop_front();
        let Head { ended, span, bytes, .. } = &mut self.head;
        ended.retain(|ended| ended.span.cursor >= oldest.cursor);
        let (span, bytes) = match ended.first_mut() {
            Some(ended) => (Some(&mut ended.span), &mut ended.bytes),
            None => (span.as_mut(), bytes),
        };
        *bytes -= oldest.bytes;
        if let Some(span) = span {
            span.earliest = oldest.end;
            span.start = oldest.cursor;
        }
    }

    /// Moves the log past a segment that has expired before there was room for it. Returns the stored segments, which
    /// are older.
    pub fn skip(&mut self, expired: &SegmentInfo) -> Vec<SegmentInfo> {
        self.begin(expired.end, expired.cursor);
        self.remove_all()
    }

    /// Ends the current span at the standby's revision `end`. Its segments stay.
    pub fn end_span(&mut self, ending: Ending, end: StandbyRevision, has_unstored: bool, now_ms: UnixMs) {
        let Some((latest, span)) = self.latest().zip(self.head.span.take()) else { return };
        let head = &mut self.head;
        head.gap = Some(Gap { reason: ending.gap_reason(), at_ms: now_ms });
        head.latest = None;
        head.ended.push(EndedSpan {
            span,
            primary: std::mem::take(&mut head.primary),
            latest,
            bytes: std::mem::take(&mut head.bytes),
            ending,
            ended_ms: now_ms,
            end,
            has_unstored,
            expires_ms: None,
        });
    }

    /// Ends the log because the standby is short of space, and returns all segments.
    pub fn give_way(&mut self, now_ms: UnixMs) -> Vec<SegmentInfo> {
        self.head.span = None;
        self.head.gap = Some(Gap { reason: GapReason::Space, at_ms: now_ms });
        self.on_full(now_ms);
        self.remove_all()
    }

    fn remove_all(&mut self) -> Vec<SegmentInfo> {
        self.head.bytes = 0;
        self.head.ended.clear();
        self.segments.drain(..).collect()
    }

    /// Counts segments that were deleted at a revision of the standby.
    pub fn on_deleted(&mut self, revision: StandbyRevision, bytes: u64, now_ms: UnixMs) {
        let uncompacted = &mut self.head.uncompacted;
        let is_shared = uncompacted.len() >= UNCOMPACTED_MAX || now_ms < self.last_entry_ms + UPDATE_INTERVAL_MS;
        match uncompacted.last_mut().filter(|_| is_shared) {
            Some(last) => *last = (revision, last.1 + bytes),
            None => {
                uncompacted.push((revision, bytes));
                self.last_entry_ms = now_ms;
            }
        }
    }
}
