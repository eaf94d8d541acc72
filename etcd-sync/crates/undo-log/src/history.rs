//! Reads the undo log across the ends of its spans.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::revision::PrimaryRevision;

use crate::entry::{Commit, EntryKind, Version};
use crate::log::UndoLog;
use crate::moment::Moment;
use crate::replay::{EarlierValue, Replay};
use crate::segment::Unreadable;
use crate::span::Ending;
use crate::target::{Target, Unreachable};

/// A span, as a command reads it.
#[derive(Clone)]
pub struct Part {
    pub log: UndoLog,
    /// The primary's cluster ID. It is unknown if it was not recorded.
    pub primary: ClusterId,
    /// `None` if the span reaches the standby's present state.
    pub ending: Option<Ending>,
}

/// Consecutive spans whose revisions belong to one history of one primary. There is at least one.
#[derive(Clone)]
pub struct History {
    parts: Vec<Part>,
}

/// The earlier values that a history knows.
pub struct Replayed<V> {
    pub values: BTreeMap<Bytes, EarlierValue<V>>,
    /// The first gap. Any other key may have changed in it.
    pub gap: Option<Unrecorded>,
}

/// Changes that the undo log lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Some changes after {after} are unknown, because {ending}")]
pub struct Unrecorded {
    pub after: Moment,
    pub ending: Ending,
}

impl History {
    pub fn of(part: Part) -> History {
        History { parts: vec![part] }
    }

    /// Groups the spans of one cluster, oldest first.
    pub fn split(parts: Vec<Part>) -> Vec<History> {
        let mut histories: Vec<History> = Vec::new();
        for mut part in parts {
            part.log.resync_revision = part.log.latest + 1;
            match histories.last_mut().filter(|history| history.last().is_continued_by(&part)) {
                Some(history) => history.push(part),
                None => histories.push(History::of(part)),
            }
        }
        histories
    }

    fn push(&mut self, next: Part) {
        if let Some(Part { log, .. }) = self.parts.last_mut() {
            let reached = next.log.earliest.revision;
            // If the primary was idle, a resync has only repaired the standby.
            log.resync_revision = if reached > log.latest { reached } else { PrimaryRevision::ZERO };
        }
        self.parts.push(next);
    }

    pub fn earliest(&self) -> Moment {
        self.parts[0].log.earliest
    }

    /// The time at which the last span before `at_ms` begins, if there is one.
    pub fn span_start_before(&self, at_ms: UnixMs) -> Option<UnixMs> {
        self.parts.iter().map(|part| part.log.earliest.at_ms).rfind(|start_ms| *start_ms <= at_ms)
    }

    /// The newest span.
    pub fn last(&self) -> &Part {
        &self.parts[self.parts.len() - 1]
    }

    /// Like [`UndoLog::resolve`]. Refuses a moment inside a gap or a resync.
    pub fn resolve(&self, asked: Target) -> Result<Moment, Unreachable> {
        let index = self.index_of(asked);
        let part = &self.parts[index];
        match (part.log.resolve(asked), part.ending) {
            (Err(Unreachable::TooLate { .. }), _) if self.is_idle_after(index) => Ok(part.latest()),
            (Err(Unreachable::NotApplied { .. } | Unreachable::TooLate { .. }), Some(ending)) => {
                Err(Unreachable::InGap { asked, before: part.latest(), ending })
            }
            (resolved, _) => resolved,
        }
    }

    /// The last revision before this one that can be reconstructed.
    pub fn before(&self, revision: PrimaryRevision) -> PrimaryRevision {
        let log = &self.parts[self.index_of(Target::Revision(revision - 1))].log;
        (revision - 1).max(log.earliest.revision).min(log.latest)
    }

    /// Passes each commit to `each`, oldest first.
    pub fn for_each_commit(&self, mut each: impl FnMut(Commit)) -> Result<(), Unreadable> {
        self.parts.iter().try_for_each(|part| part.log.for_each_commit(&mut each))
    }

    /// Like [`Self::for_each_commit`], without the entries that only look like deletions of synchronized keys: a put
    /// with a lease, and the deletion of a key that the standby never had, as when its lease ends.
    pub fn for_each_visible_commit(&self, mut each: impl FnMut(Commit)) -> Result<(), Unreadable> {
        // Another client may have deleted a copy before the primary's deletion arrived.
        let mut changed_by_others = BTreeSet::new();
        self.for_each_commit(|mut commit| {
            commit.entries.retain(|entry| match entry.kind() {
                EntryKind::Foreign => {
                    changed_by_others.insert(entry.key.to_vec());
                    true
                }
                EntryKind::Deleted => {
                    let had_copy = entry.previous.is_some() || entry.is_damaged;
                    !entry.is_leased && (changed_by_others.remove(&entry.key[..]) || had_copy)
                }
                _ => true,
            });
            each(commit);
        })
    }

    /// The gaps, oldest first.
    pub fn gaps(&self) -> impl Iterator<Item = Unrecorded> {
        (0..self.parts.len()).filter_map(|index| self.gap_after(index))
    }

    /// Like [`UndoLog::replay`]. A key whose first recorded change follows a gap is uncertain, and has no value.
    ///
    /// `keep` gets a key and its value, and returns the form in which that is kept. The value is a slice of its segment.
    pub fn replay<V>(
        &self,
        revision: PrimaryRevision,
        keep: impl FnMut(&[u8], &Version) -> V,
    ) -> Result<Replayed<V>, Unreachable> {
        self.run(revision, Replay::new(revision, false, keep))
    }

    /// Like [`Self::replay`], with the last value of each key that the primary deleted after `revision`.
    pub fn replay_deletions<V>(
        &self,
        revision: PrimaryRevision,
        keep: impl FnMut(&[u8], &Version) -> V,
    ) -> Result<Replayed<V>, Unreachable> {
        self.run(revision, Replay::new(revision, true, keep))
    }

    fn run<V>(
        &self,
        revision: PrimaryRevision,
        mut replay: Replay<V, impl FnMut(&[u8], &Version) -> V>,
    ) -> Result<Replayed<V>, Unreachable> {
        let mut gap = None;
        for (index, part) in self.parts.iter().enumerate().skip(self.index_of(Target::Revision(revision))) {
            replay.read(&part.log)?;
            match part.ending {
                Some(_) if !self.is_idle_after(index) => {
                    gap = gap.or(self.gap_after(index));
                    replay.skip_changes(self.gap_after(index).is_some());
                }
                // The primary's changes are complete, but not the copies that the standby's controllers deleted first.
                Some(ending @ (Ending::Gap(_) | Ending::Unread)) if replay.has_unfinished_deletion() => {
                    gap = gap.or(Some(Unrecorded { after: part.latest(), ending }));
                }
                _ => {}
            }
        }
        Ok(Replayed { values: replay.finish(), gap })
    }

    /// The index of the last span that begins no later than the target, or else of the first one.
    fn index_of(&self, target: Target) -> usize {
        let has_begun = |part: &Part| match target {
            Target::Revision(revision) => part.log.earliest.revision <= revision,
            Target::Time(at_ms) => part.log.earliest.at_ms <= at_ms,
        };
        self.parts.iter().rposition(has_begun).unwrap_or(0)
    }

    /// Whether the next span begins at the revision at which this one ends.
    fn is_idle_after(&self, index: usize) -> bool {
        self.parts.get(index + 1).is_some_and(|next| next.log.earliest.revision == self.parts[index].log.latest)
    }

    fn gap_after(&self, index: usize) -> Option<Unrecorded> {
        let part = &self.parts[index];
        let ending = part.ending?;
        let is_recorded = self.is_idle_after(index) || (ending == Ending::Resync && index + 1 < self.parts.len());
        (!is_recorded).then(|| Unrecorded { after: part.latest(), ending })
    }
}

impl Part {
    /// Whether the standby still follows this history, as far as the span shows.
    pub fn may_continue(&self) -> bool {
        !matches!(self.ending, Some(Ending::NewHistory | Ending::Promotion | Ending::Unread))
    }

    pub fn latest(&self) -> Moment {
        Moment { revision: self.log.latest, at_ms: self.log.complete_ms.max(self.log.earliest.at_ms) }
    }

    fn is_continued_by(&self, next: &Part) -> bool {
        self.ending != Some(Ending::NewHistory)
            && (self.primary.is_unknown() || self.primary == next.primary)
            && self.log.latest <= next.log.earliest.revision
    }
}
