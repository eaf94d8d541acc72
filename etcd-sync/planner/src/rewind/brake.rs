//! Separates the mistake that engaged the brake from other deletions of the same minute.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::approval::{BrakeTrigger, Evidence};
use etcd_sync_core::scope::Scope;
use etcd_sync_undo_log::EarlierValue;

/// Removes the applied deletions that had no part in engaging the brake, and returns their keys. Each synchronized
/// prefix holds the data of its own application, so a limit that one prefix exceeds says nothing about another.
pub fn remove_unrelated_deletions(
    scope: &Scope,
    evidence: &Evidence,
    logged: &mut BTreeMap<Bytes, EarlierValue>,
) -> Vec<Bytes> {
    let Evidence::Brake { trigger, .. } = evidence else { return Vec::new() };
    let is_related = |key: &[u8]| match trigger {
        BrakeTrigger::KeyCount { .. } => true,
        BrakeTrigger::WholePrefix { prefix, .. } => printable(key).starts_with(prefix),
        BrakeTrigger::WholeResource { .. } | BrakeTrigger::Crd { .. } => {
            // The empty prefix is that of `--all-keys`, whose keys the brake counts as one resource.
            scope.split(key).is_some() || scope.prefix_of(key) == Some("")
        }
    };
    let unrelated = logged.extract_if(.., |key, value| !value.is_displaced && !is_related(key));
    unrelated.map(|(key, _)| key).collect()
}
