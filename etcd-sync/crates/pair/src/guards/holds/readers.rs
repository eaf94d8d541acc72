//! Finds the holds that no controller on the standby reads.
//!
//! A controller that ignores a Lease's duration starts its timer at its first read. Its Pod exists before that, so the
//! renewals resume in time, whatever has allowed the Pod.

use std::collections::BTreeSet;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::{KeyRange, prefix_end};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::holds::Selection;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::{NamespacePods, PODS};

use super::Holds;

/// The holds whose namespace does not run and has no Pod, and that no controller has ever taken.
pub(super) async fn unread(store: Holds<'_>, scope: &Scope, selection: &Selection) -> Result<BTreeSet<Bytes>, Error> {
    let (stored, _) = store.etcd.get(&store.keys.checkpoint).await?;
    let Some(checkpoint) = Checkpoint::read(stored.as_ref()).known() else { return Ok(BTreeSet::new()) };
    let scope = checkpoint.pods.apply(scope);
    let with_pod_directory = |key: &Bytes| {
        let (prefix, namespace) = scope.prefix_and_namespace(key)?;
        let is_blocked = scope.namespace_pods(prefix, namespace) == NamespacePods::Blocked;
        is_blocked.then(|| (key.clone(), Bytes::from(format!("{prefix}{PODS}{namespace}/"))))
    };
    let never_taken = selection.holds.iter().filter(|(_, record)| !record.was_taken);
    let blocked: Vec<(Bytes, Bytes)> = never_taken.filter_map(|(key, _)| with_pod_directory(key)).collect();
    let directories = blocked.iter().map(|(_, directory)| directory.clone()).collect();
    let empty = empty_directories(store.etcd, directories).await?;
    Ok(blocked.into_iter().filter(|(_, directory)| empty.contains(directory)).map(|(key, _)| key).collect())
}

/// The directories without any key. Each read finds the next key, and so passes over all empty directories before it.
async fn empty_directories(etcd: &Etcd, mut remaining: BTreeSet<Bytes>) -> Result<BTreeSet<Bytes>, Error> {
    let mut empty = BTreeSet::new();
    while let Some((first, last)) = remaining.first().zip(remaining.last()) {
        let range = KeyRange { start: first.clone(), end: prefix_end(last) };
        let page = etcd.read(ReadRange { range, limit: 1, keys_only: true, revision: 0 }).await?;
        let Some(next) = page.kvs.first() else { break };
        let passed = remaining.extract_if(..=&next.key, |_| true);
        empty.extend(passed.filter(|directory| !next.key.starts_with(directory)));
    }
    empty.append(&mut remaining);
    Ok(empty)
}
