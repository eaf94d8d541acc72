//! Reads the past changes of a cluster from its history.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use common_etcd::{Etcd, WatchMessage};
use etcd_sync_core::etcd::kv::{Event, KeyRange, Revision};
use etcd_sync_core::scope::{Decision, Scope};

/// The longest wait for a cluster's history.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Passes each change in scope after a revision to `each`, until that returns false.
///
/// # Errors
/// The cluster cannot be read, or has compacted that history ([`common_etcd::WatchError::Compacted`]).
pub async fn changes_since(
    etcd: &Etcd,
    scope: &Scope,
    revision: Revision,
    each: impl FnMut(&Event) -> bool,
) -> Result<()> {
    watch_since(etcd, scope, scope.ranges(), revision, each).await
}

/// Like [`changes_since`], but watches `ranges`. If the cluster's newest revision changed a key in `ranges`, the
/// function returns without waiting for a progress notification.
pub async fn watch_since(
    etcd: &Etcd,
    scope: &Scope,
    ranges: &[KeyRange],
    revision: Revision,
    mut each: impl FnMut(&Event) -> bool,
) -> Result<()> {
    let side = etcd.labels().cluster;
    let head = etcd.identity().await.with_context(|| format!("the {side} cannot be read"))?.revision;
    if head <= revision {
        return Ok(());
    }
    let read_history = async {
        let mut watch = etcd.watch_ranges(ranges, revision + 1).await?;
        loop {
            match watch.next().await? {
                WatchMessage::Progress { revision } if revision >= head => return Ok(()),
                WatchMessage::Progress { .. } => {}
                WatchMessage::Events { events, complete, .. } => {
                    let is_in_scope = |event: &&Event| match event {
                        Event::Put(kv) => scope.decide_kv(kv) == Decision::InScope,
                        Event::Delete { key, .. } => scope.in_scope(key),
                    };
                    let ended = events.iter().filter(is_in_scope).any(|event| !each(event));
                    if ended || (complete && events.last().is_some_and(|event| event.revision() >= head)) {
                        return Ok(());
                    }
                }
            }
        }
    };
    match tokio::time::timeout(TIMEOUT, read_history).await {
        Ok(found) => found,
        Err(_) => bail!("the {side} did not deliver its last changes within {TIMEOUT:?}"),
    }
}
