//! Finds the members of a cluster whose configured endpoints have never answered this client.

use std::sync::Arc;
use std::time::Duration;

use common_etcd_core::cluster_id::ClusterId;
use tokio::time::{Instant, timeout};

use crate::attempts::Attempts;
use crate::cluster::Inner;
use crate::endpoint::parse;
use crate::member_record::RecordedMembers;
use crate::pool::Member;
use crate::route::{MemberList, Route};

/// The minimum time between two lookups.
const INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(3);

impl Inner {
    /// The next member to try, and its timeout. After the last one, the recorded members follow.
    pub(crate) async fn next_attempt(&self, attempts: &mut Attempts<'_>) -> Option<(Arc<Member>, Duration)> {
        if let Some(next) = attempts.next() {
            return Some(next);
        }
        Box::pin(self.look_up_members()).await;
        attempts.next()
    }

    /// Passes a member list to the record, once a configured endpoint has shown that it leads to this cluster.
    pub(crate) fn update_record(&self, cluster_id: ClusterId, list: &MemberList) {
        let Some(record) = &self.options.member_record else { return };
        let endpoints = match self.route() {
            Route::Member => list.addresses.iter().map(|address| address.url.clone()).collect(),
            Route::Balancer => Vec::new(),
            Route::Unknown => return,
        };
        record.update(RecordedMembers { cluster_id, endpoints });
    }

    /// Adds the recorded members to the pool, unless the cluster itself has listed its members.
    pub(crate) async fn look_up_members(&self) {
        let Some(record) = &self.options.member_record else { return };
        // Concurrent requests wait for the same lookup.
        let mut looked_up_at = self.looked_up_at.lock().await;
        let has_list = self.route() == Route::Member || !self.pool.listed().is_empty();
        if has_list || looked_up_at.is_some_and(|at| at.elapsed() < INTERVAL) {
            return;
        }
        let recorded = timeout(TIMEOUT, record.read()).await;
        *looked_up_at = Some(Instant::now());
        let Ok(Some(RecordedMembers { cluster_id, endpoints })) = recorded else { return };
        if *self.recorded_cluster.get_or_init(|| cluster_id.0) == cluster_id.0 {
            let addresses =
                endpoints.iter().filter_map(|url| parse(self.labels(), url, self.dialer.with_tls_files).ok());
            self.pool.set_listed(addresses.filter_map(|address| self.dialer.dial(address)).collect());
        }
    }
}
