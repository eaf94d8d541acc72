//! Separates the mistake that engaged the brake from other deletions of the same minute.

use std::collections::BTreeMap;

use bytes::Bytes;
use common_text::{count, quoted};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::approval::{BrakeTrigger, Evidence};
use etcd_sync_core::scope::Scope;
use etcd_sync_undo_log::EarlierValue;

/// Applied deletions that had no part in engaging the brake. Each synchronized prefix holds the data of its own
/// application, so only the operator knows whether they belong to the same mistake.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the plan includes {} whose deletion did not engage the brake and may be intended, such as {first}. To omit \
     those, pass `{}`. To restore everything, pass `{}`",
    count(*keys, "key"),
    selection(stopped),
    selection(all)
)]
pub struct UnrelatedDeletions {
    keys: u64,
    first: String,
    /// The prefixes whose deletions engaged the brake.
    stopped: Vec<String>,
    /// The synchronized prefixes.
    all: Vec<String>,
}

impl UnrelatedDeletions {
    /// Searches the deletions that passed before the brake engaged.
    pub fn find(scope: &Scope, evidence: &Evidence, logged: &BTreeMap<Bytes, EarlierValue>) -> Option<Self> {
        let all: Vec<String> = scope.kubernetes_prefixes().chain(scope.plain_prefixes()).map(str::to_owned).collect();
        let Evidence::Brake { trigger, .. } = evidence else { return None };
        let stopped = match trigger {
            // The empty prefix is that of `--all-keys`.
            _ if all.iter().any(String::is_empty) => return None,
            BrakeTrigger::KeyCount { .. } => return None,
            BrakeTrigger::WholePrefix { prefix, .. } => vec![prefix.clone()],
            BrakeTrigger::WholeResource { .. } | BrakeTrigger::Crd { .. } => {
                scope.kubernetes_prefixes().map(str::to_owned).collect()
            }
        };
        let deleted = logged.iter().filter(|(_, value)| !value.is_displaced).map(|(key, _)| printable(key));
        let mut unrelated = deleted.filter(|key| !stopped.iter().any(|prefix| key.starts_with(prefix)));
        let first = unrelated.next()?;
        Some(UnrelatedDeletions { keys: 1 + unrelated.count() as u64, first, stopped, all })
    }
}

fn selection(prefixes: &[String]) -> String {
    prefixes.iter().map(|prefix| format!("--below={}", quoted(prefix))).collect::<Vec<_>>().join(" ")
}
