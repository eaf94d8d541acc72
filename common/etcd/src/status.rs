//! The state of each member.

use std::sync::Arc;
use std::time::Duration;

use common_etcd_core::cluster_id::ClusterId;
use futures_util::future::join_all;

use crate::cluster::{Etcd, Inner, STATUS};
use crate::error::Error;
use crate::pool::Member;
use crate::rpc::{self, EtcdResponse};
use crate::version::quota_bytes;

/// The status that a member reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// For example `3.6.16`; see [`crate::version_warning`].
    pub version: String,
    pub cluster_id: ClusterId,
    pub member_id: u64,
    pub db_size_bytes: i64,
    /// Excludes the space that a defragmentation would free.
    pub db_size_in_use_bytes: i64,
    /// `None` before etcd 3.6, and negative if the quota is turned off. Use [`Etcd::quotas`].
    pub(crate) reported_quota_bytes: Option<i64>,
    pub is_learner: bool,
    /// ID of the leader according to this member, or 0.
    pub leader: u64,
    pub revision: i64,
    pub raft_term: u64,
    /// etcd's alarm and error messages.
    pub errors: Vec<String>,
}

impl Etcd {
    /// Reads the state of every endpoint, all at the same time, each with its URL, in the order of the options.
    /// A failure here does not change which member other requests use.
    pub async fn member_statuses(&self) -> Vec<(String, Result<MemberStatus, Error>)> {
        let inner = &*self.inner;
        let members = inner.pool.given().iter();
        join_all(members.map(async |member| (member.url().to_owned(), inner.member_status(member).await))).await
    }

    /// Returns the URL and status of each member that responds within `timeout`.
    pub async fn answering_members(&self, timeout: Duration) -> Vec<(String, MemberStatus)> {
        let inner = &*self.inner;
        let members = inner.pool.given().iter().map(async |member| {
            let status = tokio::time::timeout(timeout, inner.member_status(member)).await.ok()?.ok()?;
            Some((member.url().to_owned(), status))
        });
        join_all(members).await.into_iter().flatten().collect()
    }
}

impl Inner {
    async fn member_status(&self, member: &Arc<Member>) -> Result<MemberStatus, Error> {
        let mut may_retry = true;
        let status = loop {
            let connection = member.connection().await;
            let status_call =
                self.send_unchecked(member, &connection, STATUS, rpc::status(), self.request_timeout).await;
            match status_call {
                Ok(status) => break status,
                Err(fault) if may_retry && (fault.stale || fault.stale_token) => may_retry = false,
                Err(fault) => {
                    member.discard(&connection);
                    return Err(fault.error);
                }
            }
        };
        // Do not pin a cluster ID here: the fastest of these concurrent responses would decide it.
        if self.pinned_cluster_id().is_some() {
            self.check_cluster(member, status.response_header().as_ref())?;
        }
        let header = status.response_header().unwrap_or_default();
        Ok(MemberStatus {
            reported_quota_bytes: quota_bytes(status.version(), status.db_size_quota()),
            version: status.version().to_owned(),
            cluster_id: ClusterId(header.cluster_id),
            member_id: header.member_id,
            db_size_bytes: status.db_size(),
            db_size_in_use_bytes: status.raft_used_db_size(),
            is_learner: status.is_learner(),
            leader: status.leader(),
            revision: header.revision,
            raft_term: header.raft_term,
            errors: status.errors().to_vec(),
        })
    }
}
