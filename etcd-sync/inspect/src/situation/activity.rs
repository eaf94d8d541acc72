//! Counts the writes to each cluster since the point of divergence.

use std::time::{Duration, Instant};

use common_etcd::{Etcd, WatchError};
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_state::situation::DirectWrites;
use tokio::time::timeout;

use super::cluster::DivergenceRevisions;
use crate::changes::watch_since;

/// Only the newest revisions are read, because etcd loads a watch's whole backlog into memory.
const REVISIONS_MAX: Revision = 1_000;

const TIMEOUT: Duration = Duration::from_secs(3);

/// How long a server reuses a count.
const CACHE_TTL: Duration = Duration::from_secs(10);

/// The last count, and the revisions that it started from.
#[derive(Default)]
pub(super) struct WriteCountCache(Option<(Instant, DivergenceRevisions, Sides<Option<DirectWrites>>)>);

impl WriteCountCache {
    /// Counts the changes after `diverged` on the given sides.
    pub(super) async fn read(
        &mut self,
        pair: &Pair,
        scope: &Scope,
        mut diverged: DivergenceRevisions,
        sides: &[Side],
    ) -> Sides<Option<DirectWrites>> {
        for side in Side::BOTH.into_iter().filter(|side| !sides.contains(side)) {
            *diverged.get_mut(side) = None;
        }
        if let Some((_, _, activity)) = self.0.filter(|(at, from, _)| at.elapsed() < CACHE_TTL && *from == diverged) {
            return activity;
        }
        let on_standby = scope.standby_ranges();
        let (primary, standby) = tokio::join!(
            count(&pair.primary, scope, scope.ranges(), diverged.primary),
            count(&pair.standby, scope, &on_standby, diverged.standby),
        );
        let activity = Sides { primary, standby };
        self.0 = Some((Instant::now(), diverged, activity));
        activity
    }
}

/// Counts the changes in scope after `since`. `None` if the history cannot be read in time.
async fn count(etcd: &Etcd, scope: &Scope, ranges: &[KeyRange], since: Option<Revision>) -> Option<DirectWrites> {
    let since = since?;
    let read = async {
        let head = etcd.identity().await.ok()?.revision;
        let mut from = since.max(head - REVISIONS_MAX);
        loop {
            let mut changes = 0;
            let on_change = |_: &_| {
                changes += 1;
                true
            };
            match watch_since(etcd, scope, ranges, from, on_change).await {
                // If the cluster's revision is below `since`, its history was replaced and the count is incomplete.
                Ok(()) => return Some(DirectWrites { changes, is_complete: from == since && head >= since }),
                Err(error) => match error.downcast_ref() {
                    Some(WatchError::Compacted { compact_revision, .. }) => from = compact_revision - 1,
                    _ => return None,
                },
            }
        }
    };
    timeout(TIMEOUT, read).await.ok()?
}
