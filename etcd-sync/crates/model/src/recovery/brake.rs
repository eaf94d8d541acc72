//! Separates the mistake that engaged the brake from other deletions of the same minute.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use common_text::{UnixMs, count, quoted};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::approval::{ApprovalRequest, BrakeTrigger, Evidence};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_undo_log::{EarlierValue, EntryKind, History, Unreadable, Version};

use super::deletions::{self, Deletion, PAUSE_MS};
use super::object;
use super::relations::{self, Group};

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
    pub fn find<V>(scope: &Scope, evidence: &Evidence, logged: &BTreeMap<Bytes, EarlierValue<V>>) -> Option<Self> {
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

/// The revision before the first deletion that the standby received at or after this time, if there is one.
pub fn before_deletions_since(history: &History, since_ms: UnixMs) -> Result<Option<PrimaryRevision>, Unreadable> {
    let mut found = None;
    history.for_each_commit(|commit| {
        let deletion = commit.changes().find(|entry| matches!(entry.kind(), EntryKind::Marked | EntryKind::Deleted));
        found = found.or(deletion.filter(|_| UnixMs(commit.at_ms) >= since_ms).map(|entry| entry.revision));
    })?;
    Ok(found.map(|revision| history.before(PrimaryRevision(revision))))
}

/// The Helm releases with an edited record. [`before_mistake`] needs only the values of their records, because only an
/// edit can start a deletion earlier than its key shows.
pub fn edited_releases(history: &History, scope: &Scope) -> Result<HashSet<Group>, Unreadable> {
    let mut releases = HashSet::new();
    history.for_each_commit(|commit| {
        let edits = commit.changes().filter(|entry| entry.kind() == EntryKind::Updated);
        releases.extend(edits.filter_map(|entry| relations::recorded_release(scope, &entry.key)));
    })?;
    Ok(releases)
}

/// The revision to which a failover should return, if deletions of the mistake have passed the brake. Those are the ones
/// that the brake has counted, and the earlier ones that they closely follow.
pub fn before_mistake(
    history: &History,
    scope: &Scope,
    keyring: &Keyring,
    request: &ApprovalRequest,
) -> Result<Option<PrimaryRevision>, Unreadable> {
    let Evidence::Brake { applied, .. } = request.evidence else { return Ok(None) };
    let all = deletions::find(history, scope, keyring)?;
    let mut mistake: Vec<&Deletion> = Vec::new();
    for deletion in all.iter().rev().filter(|one| !scope.profiles().has_turnover(object::directory(scope, &one.key))) {
        let next_ms = mistake.last().map_or(request.asked_ms, |next| next.start.at_ms);
        if mistake.len() as u64 >= applied.unwrap_or(0) && deletion.start.at_ms + PAUSE_MS < next_ms {
            break;
        }
        mistake.push(deletion);
    }
    // A moment brings back the keys that were deleted after it, except those that were also created after it.
    let mut created: Vec<PrimaryRevision> = mistake.iter().map(|one| one.created).collect();
    created.sort_unstable();
    let scored = mistake.iter().enumerate().map(|(later, one)| {
        let created_later = created.len() - created.partition_point(|revision| *revision < one.start.revision);
        ((later + 1).saturating_sub(created_later), one.start.revision)
    });
    Ok(scored.max().map(|(_, revision)| history.before(revision)))
}

/// The records of the Helm releases whose uninstallation began at or after this time, as they were before it.
/// `keep` is that of [`History::replay`].
pub fn uninstalled_releases<V>(
    history: &History,
    scope: &Scope,
    keyring: &Keyring,
    since_ms: UnixMs,
    mut keep: impl FnMut(&[u8], &Version) -> V,
) -> Result<BTreeMap<Bytes, EarlierValue<V>>, Unreadable> {
    let all = deletions::find(history, scope, keyring)?.into_iter();
    let recent = all.filter(|one| one.is_uninstallation && one.start.at_ms >= since_ms);
    let starts: HashMap<Bytes, PrimaryRevision> = recent.map(|one| (one.key, one.start.revision)).collect();
    let mut records = BTreeMap::new();
    history.for_each_commit(|commit| {
        for entry in commit.changes().filter(|entry| starts.get(&entry.key) == Some(&PrimaryRevision(entry.revision))) {
            let version = Some(keep(&entry.key, &entry.previous.clone().unwrap_or_default()));
            let record = EarlierValue { version, is_displaced: false, is_uncertain: false };
            records.insert(Bytes::copy_from_slice(&entry.key), record);
        }
    })?;
    Ok(records)
}

fn selection(prefixes: &[String]) -> String {
    prefixes.iter().map(|prefix| format!("--below={}", quoted(prefix))).collect::<Vec<_>>().join(" ")
}
