//! Decides which Leases are held.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use common_text::UnixMs;

use super::{HoldRecord, Slots};
use crate::scope::Scope;
use crate::scope::controllers::Controller;

/// Maximum number of holds of one link.
pub const HOLDS_MAX: usize = 5_000;
/// How long a hold outlives the primary's Lease. Some controllers delete theirs whenever they exit.
pub const RETENTION_MS: u64 = 24 * 60 * 60 * 1_000;

/// The facts about the primary.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    /// The keys of its Leases.
    pub leases: &'a BTreeSet<Bytes>,
    /// The standby has the primary's current objects. Otherwise, it may still run a controller that the primary has
    /// removed, so no hold expires.
    pub is_streaming: bool,
    /// The holds whose namespace is absent from the standby, or is being deleted.
    pub without_namespace: &'a BTreeSet<Bytes>,
}

/// The holds that shall exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    pub holds: BTreeMap<Bytes, HoldRecord>,
    /// The number of the primary's Leases that [`HOLDS_MAX`] leaves without a hold.
    pub beyond_limit: usize,
}

/// Selects the holds from the recorded ones and the primary's Leases. Without a `source`, the recorded ones stay.
pub fn select(scope: &Scope, slots: &Slots, source: Option<Source<'_>>, now_ms: UnixMs) -> Selection {
    let recorded = slots.iter().filter_map(|(key, slot)| Some((key.clone(), slot.record?)));
    let mut holds: BTreeMap<Bytes, HoldRecord> = recorded.collect();
    let is_held = |key: &Bytes| scope.controller(key) == Controller::Held;
    holds.retain(|key, _| is_held(key));
    let Some(source) = source else { return Selection { holds, beyond_limit: 0 } };

    holds.retain(|key, record| {
        record.absent_since_ms = (!source.leases.contains(key)).then(|| record.absent_since_ms.unwrap_or(now_ms));
        let is_over = |since| now_ms.ms_since(since) >= RETENTION_MS || source.without_namespace.contains(key);
        !(source.is_streaming && record.absent_since_ms.is_some_and(is_over))
    });

    // At the limit, a new Lease displaces the hold whose Lease has been gone the longest, but never one that exists.
    let absent = holds.iter().filter_map(|(key, record)| Some((record.absent_since_ms?, key.clone())));
    let mut displaceable: Vec<(UnixMs, Bytes)> = absent.collect();
    displaceable.sort_by_key(|(since, _)| Reverse(*since));
    let mut beyond_limit = 0;
    for key in source.leases.iter().filter(|key| is_held(key)) {
        if holds.contains_key(key) {
            continue;
        }
        if holds.len() >= HOLDS_MAX {
            let Some((_, oldest)) = displaceable.pop() else {
                beyond_limit += 1;
                continue;
            };
            holds.remove(&oldest);
        }
        holds.insert(key.clone(), HoldRecord::default());
    }
    Selection { holds, beyond_limit }
}
