//! A comparison result that can be updated incrementally. Stores the standby's key counts and the differing, filtered
//! or deferred keys, so equal keys use no memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::drift::Drift;
use etcd_sync_core::link::waiting::Waiting;
use etcd_sync_core::scope::{Decision, Scope};
use etcd_sync_core::walk::Chunk;

use super::counts::Counts;
use super::{Comparison, Difference, Suspect, ValueDetails};

/// Result of comparing one key.
#[derive(Clone, Debug)]
pub enum KeyComparison {
    Same,
    /// Filtered by content.
    OutOfScope,
    /// The details are boxed, because most tracked keys only wait.
    Differs(Difference, Box<ValueDetails>),
}

/// A key that was read on both sides.
#[derive(Clone, Debug)]
pub struct ComparedKey {
    /// Whether the primary has the key, and the key passes the filters on name and lease. Content is not checked.
    pub on_primary: bool,
    /// Whether the standby has the key live, and the key passes the filters on name and lease.
    pub is_live: bool,
    /// Whether the standby has a deferred value for the key.
    pub has_deferred_value: bool,
    pub verdict: KeyComparison,
}

#[derive(Debug, Default)]
pub struct IncrementalComparison {
    /// Per-resource counts of the standby's live keys, used as the baseline for both clusters.
    live: Counts,
    tracked: BTreeMap<Bytes, ComparedKey>,
}

impl IncrementalComparison {
    /// Counts a chunk. The caller must then [set](Self::set) the suspects from [`Comparison::chunk`].
    pub fn chunk(&mut self, scope: &Scope, chunk: &Chunk, waiting: &Waiting) {
        let in_scope = |kv: &KeyValue| scope.decide_kv(kv) == Decision::InScope;
        chunk.follow.iter().filter(|kv| in_scope(kv)).for_each(|kv| self.count(scope, &kv.key, 1));
        for (key, _) in waiting.within(&chunk.range) {
            let contains_key =
                |side: &[KeyValue]| side.binary_search_by(|kv| kv.key.cmp(key)).is_ok_and(|at| in_scope(&side[at]));
            let on_primary = contains_key(&chunk.lead);
            let is_live = contains_key(&chunk.follow);
            self.set(
                key.clone(),
                Some(ComparedKey { on_primary, is_live, has_deferred_value: true, verdict: KeyComparison::Same }),
            );
        }
    }

    /// Adjusts the count for a standby key that was created (1) or deleted (-1). The key must pass the filters on name
    /// and lease.
    pub fn count(&mut self, scope: &Scope, key: &[u8], change: i64) {
        self.live.of(scope, key).add(change, change);
    }

    /// Updates the state of a key. `None` means equal on both sides.
    pub fn set(&mut self, key: Bytes, compared_key: Option<ComparedKey>) {
        let needs_no_tracking = |compared_key: &ComparedKey| {
            // A filtered key stays tracked, because a change of the CRDs can bring it into scope.
            let is_equal = matches!(
                compared_key.verdict,
                KeyComparison::Same | KeyComparison::Differs(Difference::Mismatched(Drift::Status), _)
            );
            compared_key.on_primary == compared_key.is_live && !compared_key.has_deferred_value && is_equal
        };
        match compared_key.filter(|compared_key| !needs_no_tracking(compared_key)) {
            Some(compared_key) => self.tracked.insert(key, compared_key),
            None => self.tracked.remove(&key),
        };
    }

    /// The differing, filtered and deferred keys.
    pub fn tracked_keys(&self) -> impl ExactSizeIterator<Item = &Bytes> {
        self.tracked.keys()
    }

    /// The primary's keys that are missing or different on the standby. `with_filtered` adds those that are out of scope by their content.
    pub fn differing(&self, with_filtered: bool) -> impl Iterator<Item = &Bytes> {
        let differs = move |compared_key: &ComparedKey| match compared_key.verdict {
            KeyComparison::Same => false,
            KeyComparison::OutOfScope => with_filtered,
            KeyComparison::Differs(..) => true,
        };
        self.tracked
            .iter()
            .filter(move |(_, compared_key)| compared_key.on_primary && differs(compared_key))
            .map(|(key, _)| key)
    }

    /// Builds the equivalent of a full comparison, including the values that are known to differ. With `deep`, keys are
    /// counted as in a deep check. Differences in status only are not listed.
    pub fn comparison(&self, scope: &Scope, deep: bool) -> Comparison {
        let mut comparison = Comparison { counts: self.live.clone(), ..Comparison::new(deep) };
        for (key, ComparedKey { on_primary, is_live, has_deferred_value: waits, verdict }) in &self.tracked {
            // A key-only comparison never reads a value that both sides have, so it counts the key even if a content
            // filter would exclude it.
            let is_value_unread = !deep && on_primary == is_live && !waits;
            let is_counted = is_value_unread || !matches!(verdict, KeyComparison::OutOfScope);
            let delta = |has: bool| i64::from(has && is_counted) - i64::from(*is_live);
            comparison.counts.of(scope, key).add(delta(*on_primary), delta(*is_live || *waits));
            match verdict {
                KeyComparison::Differs(difference, details) => {
                    comparison.confirm(
                        &Suspect { key: key.clone(), difference: *difference },
                        scope,
                        ValueDetails::clone(details),
                    );
                }
                KeyComparison::Same if *waits => comparison.found.waiting.add(|_| printable(key).into()),
                KeyComparison::Same | KeyComparison::OutOfScope => {}
            }
        }
        comparison.found.compared = comparison.counts.clone().finish().iter().map(|count| count.primary).sum();
        comparison
    }
}
