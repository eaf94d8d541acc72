//! Counts the writes to each cluster since the point of divergence.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use common_etcd::{Etcd, WatchError};
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::situation::DirectWrites;
use tokio::time::timeout;

use crate::cluster::changes::{ChangesError, changes_in_ranges};
use crate::cluster::headroom::find_compact_revision;
use crate::cluster::history_size::{self, FEW_REVISIONS};
use crate::pair::Pair;

/// Only the newest revisions are counted.
const REVISIONS_MAX: Revision = 1_000;

const TIMEOUT: Duration = Duration::from_secs(3);

/// A server reuses a count for this time, or for this multiple of the time that it took if that is longer.
const CACHE_TTL: Duration = Duration::from_secs(10);
const CACHE_TTL_FACTOR: u32 = 20;

type Counts = Sides<Option<DirectWrites>>;

/// The last count, with its expiry and the revisions that it started from.
#[derive(Default)]
pub(super) struct WriteCountCache(Option<(Instant, Sides<Option<Revision>>, Counts)>);

impl WriteCountCache {
    /// Counts the changes of each cluster for which `diverged` has a revision.
    pub(super) async fn read(&mut self, pair: &Pair, scope: &Scope, diverged: Sides<Option<Revision>>) -> Counts {
        if let Some((_, _, activity)) = self.0.filter(|(expiry, from, _)| Instant::now() < *expiry && *from == diverged)
        {
            return activity;
        }
        let began = Instant::now();
        let on_standby = scope.standby_ranges();
        let (primary, standby) = tokio::join!(
            count(&pair.primary, scope, scope.ranges(), diverged.primary),
            count(&pair.standby, scope, &on_standby, diverged.standby),
        );
        let activity = Sides { primary, standby };
        let expiry = Instant::now() + CACHE_TTL.max(CACHE_TTL_FACTOR * began.elapsed());
        self.0 = Some((expiry, diverged, activity));
        activity
    }
}

/// Counts the changes in scope after `since`. `None` if the history cannot be read in time.
async fn count(etcd: &Etcd, scope: &Scope, ranges: &[KeyRange], since: Option<Revision>) -> Option<DirectWrites> {
    let since = since?;
    let read = async {
        let head = etcd.identity().await.ok()?.revision;
        let oldest = since.max(head - REVISIONS_MAX);
        // A long history needs a comparison of all keys, so look at its end first.
        if !history_size::is_short(etcd, head - oldest, None).await {
            let (changes, _) = count_after(etcd, scope, ranges, head - FEW_REVISIONS / 2).await?;
            if changes > 0 {
                return Some(DirectWrites { changes, is_complete: false });
            }
        }
        let (changes, from) = count_after(etcd, scope, ranges, oldest).await?;
        // If the cluster's revision is below `since`, its history was replaced and the count is incomplete.
        Some(DirectWrites { changes, is_complete: from == since && head >= since })
    };
    timeout(TIMEOUT, read).await.ok()?
}

/// Returns the number of changes, and the revision after which they were counted. A compaction moves it past `wanted`.
async fn count_after(etcd: &Etcd, scope: &Scope, ranges: &[KeyRange], wanted: Revision) -> Option<(u64, Revision)> {
    let mut from = wanted;
    loop {
        let mut changes = 0;
        let counted = changes_in_ranges(etcd, scope, ranges, from, |_| {
            changes += 1;
            ControlFlow::Continue(())
        });
        match counted.await {
            Ok(()) => return Some((changes, from)),
            Err(ChangesError::Watch(WatchError::Compacted { compact_revision, .. })) => from = compact_revision - 1,
            Err(error) if error.is_compacted() => {
                let head = etcd.identity().await.ok()?.revision;
                from = find_compact_revision(etcd, scope.covering_range().start, from, head).await?;
            }
            Err(_) => return None,
        }
    }
}
