//! The unread ranges of a pager, split into parts of a few pages.
//!
//! etcd counts every key of a requested range, regardless of the limit (`treeIndex.Revisions`). Paging through one long
//! range therefore takes quadratic time, and is sequential. Instead, a long range is split and each part is probed:
//! reading its first key also returns its key count. Probing runs slightly ahead of the page reads.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::cuts::cuts;
use crate::kv::KeyRange;
use crate::request::Page;

/// A range with more pages than this is split.
pub(super) const PART_PAGES_MAX: u64 = 3;

/// Maximum probes in flight. Their ranges are disjoint, so no key is counted twice.
const PROBES_MAX: usize = 64;

/// Probing pauses when this many keys are ready to be read.
const KEYS_AHEAD: u64 = 50_000;

/// The disjoint key ranges that wait to be read.
#[derive(Debug, Default)]
pub(super) struct Parts {
    by_start: BTreeMap<Bytes, Part>,
    /// The start key of each probed part, by request ID.
    probes: BTreeMap<u64, Bytes>,
}

/// A key range that waits to be read.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) range: KeyRange,
    /// Whether this is one of the caller's ranges whose keys have not been counted yet.
    pub(super) is_new: bool,
    /// The last key seen in this range, or empty.
    pub(super) last_seen_key: Bytes,
    /// Whether the part is read as one stream instead of being cut.
    pub(super) is_streamed: bool,
    size: Size,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Size {
    /// The first page will report the size.
    Unknown,
    ToProbe,
    Probing,
    Keys(u64),
}

impl Part {
    pub(super) fn new(range: KeyRange) -> Self {
        Part { range, is_new: true, last_seen_key: Bytes::new(), is_streamed: false, size: Size::Unknown }
    }

    /// Creates a part whose keys are already included in the pager's expected total.
    pub(super) fn rest(range: KeyRange) -> Self {
        Part { is_new: false, ..Part::new(range) }
    }

    /// Like [`Part::rest`], with a known number of keys.
    pub(super) fn counted(range: KeyRange, keys: u64) -> Self {
        Part { size: Size::Keys(keys), ..Part::rest(range) }
    }

    pub(super) fn streamed(self) -> Self {
        Part { is_streamed: true, ..self }
    }

    /// The number of keys in the part at its last count.
    pub(super) fn keys(&self) -> Option<u64> {
        if let Size::Keys(keys) = self.size { Some(keys) } else { None }
    }

    pub(super) fn probed(self) -> Self {
        Part { size: Size::ToProbe, ..self }
    }
}

impl Parts {
    pub(super) fn of(parts: impl IntoIterator<Item = Part>) -> Self {
        let mut all = Parts::default();
        parts.into_iter().for_each(|part| all.add(part));
        all
    }

    pub(super) fn add(&mut self, part: Part) {
        // Skip an empty part, because it would replace another part with the same start key.
        if part.range.contains(&part.range.start) {
            self.by_start.insert(part.range.start.clone(), part);
        }
    }

    /// Splits a range with `keys` keys, none below `first`, and adds the parts. Returns false if the range cannot be
    /// split.
    pub(super) fn split_and_add(&mut self, range: &KeyRange, first: &[u8], keys: u64, keys_max: u64) -> bool {
        let pages = keys * PART_PAGES_MAX / keys_max;
        let parts = range.cut(&cuts(range, first, (pages as usize * 3 / 2).min(PROBES_MAX)));
        if parts.len() == 1 {
            return false;
        }
        parts.into_iter().for_each(|range| self.add(Part::rest(range).probed()));
        true
    }

    /// Returns the next range to probe, and registers it under the request's `id`.
    pub(super) fn next_probe(&mut self, id: u64) -> Option<KeyRange> {
        let mut ready = 0;
        for part in self.by_start.values_mut() {
            match part.size {
                _ if ready > KEYS_AHEAD || self.probes.len() == PROBES_MAX => break,
                Size::Unknown => break,
                Size::Keys(keys) => ready += keys,
                Size::Probing => {}
                Size::ToProbe => {
                    part.size = Size::Probing;
                    self.probes.insert(id, part.range.start.clone());
                    return Some(part.range.clone());
                }
            }
        }
        None
    }

    /// Removes the part that request `id` probed. Returns `None` if the request was not a probe.
    pub(super) fn take_probed(&mut self, id: u64) -> Option<Part> {
        self.by_start.remove(&self.probes.remove(&id)?)
    }

    /// Adds a probed part, and splits it again if it has more than `keys_max` keys.
    pub(super) fn add_counted(&mut self, range: KeyRange, probe: &Page, keys_max: u64) {
        let sample = probe.kvs.first().map(|kv| Bytes::copy_from_slice(&kv.key)).unwrap_or_default();
        let keys = probe.count.unsigned_abs();
        if keys <= keys_max || !self.split_and_add(&range, &sample, keys, keys_max) {
            self.add(Part { last_seen_key: sample, ..Part::counted(range, keys) });
        }
    }

    /// Removes the first part, merged with adjacent ones up to `keys_max` keys. Returns `None` if there is no part, or
    /// while the sizes are still being probed.
    pub(super) fn take(&mut self, keys_max: u64) -> Option<Part> {
        let mut parts = 0;
        let mut sum = 0;
        let mut end = self.by_start.keys().next()?;
        for part in self.by_start.values() {
            match part.size {
                _ if part.range.start != end => break,
                Size::Keys(keys) if sum == 0 || keys == 0 || sum + keys <= keys_max => sum += keys,
                Size::ToProbe | Size::Probing if sum <= keys_max / 2 => return None,
                _ => break,
            }
            parts += 1;
            end = &part.range.end;
        }
        let popped_parts = std::iter::from_fn(|| self.by_start.pop_first()).take(parts.max(1));
        popped_parts.map(|(_, part)| part).reduce(|all, next| Part {
            range: all.range.span(next.range),
            last_seen_key: all.last_seen_key.max(next.last_seen_key),
            is_streamed: all.is_streamed || next.is_streamed,
            size: Size::Keys(sum),
            ..all
        })
    }

    pub(super) fn is_probing(&self) -> bool {
        !self.probes.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_start.is_empty()
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let mut before = self.by_start.range::<[u8], _>((Bound::Unbounded, Bound::Included(key)));
        before.next_back().is_some_and(|(_, part)| part.range.contains(key))
    }
}
