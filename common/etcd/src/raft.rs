//! Reads the position of a member's Raft log.

use std::sync::Arc;
use std::time::Duration;

use common_etcd_core::raft::{RaftReading, RaftStatus};
use etcd_client::StatusResponse;

use crate::cluster::{Etcd, Inner, STATUS};
use crate::error::Error;
use crate::fault::Fault;
use crate::pool::Member;
use crate::read::RANGE;
use crate::rpc::{self, EtcdResponse};
use crate::timeouts::Timeouts;

impl Etcd {
    /// Reads the Raft position of the current member. Returns `None` if a proxy spreads requests over members, or if
    /// the user may not read the status.
    pub async fn raft_reading(&self) -> Result<Option<RaftReading>, Error> {
        let inner = &self.inner;
        let mut attempts = inner.attempts(inner.request_timeout);
        while let Some((member, timeout)) = inner.next_attempt(&mut attempts).await {
            let read = async {
                match inner.raft_reading(&member, timeout).await {
                    Err(Fault { error: Error::PermissionDenied { .. }, .. }) if self.denies_status() => Ok(None),
                    reading => reading,
                }
            };
            if let Some(reading) = inner.try_member(&mut attempts, &member, STATUS.call, read).await? {
                inner.pool.record_success(&member);
                return Ok(reading);
            }
        }
        Err(attempts.error())
    }
}

impl Inner {
    async fn raft_reading(&self, member: &Arc<Member>, timeout: Duration) -> Result<Option<RaftReading>, Fault> {
        let connection = tokio::time::timeout(timeout, self.verified_connection(member, STATUS.call))
            .await
            .map_err(|_| Fault::timeout(self.call_context(member, STATUS.call), timeout))??;
        // On a slow link, each response may queue behind large pages.
        let timeouts = Timeouts::while_receiving(timeout);
        let request = self.probe();
        // After a linearizable read, the member has applied all earlier commits.
        self.send(member, &connection, RANGE, request, timeouts).await?;
        let first = self.send(member, &connection, STATUS, rpc::status(), timeouts).await?;
        let second = self.send(member, &connection, STATUS, rpc::status(), timeouts).await?;
        let of = |status: &StatusResponse| {
            let header = status.response_header().unwrap_or_default();
            (header.member_id, RaftStatus { revision: header.revision, applied_index: status.raft_applied_index() })
        };
        let (id, first) = of(&first);
        let (same, second) = of(&second);
        let usable = id == same && id != 0 && first.applied_index > 0 && first.revision <= second.revision;
        Ok(usable.then_some(RaftReading { member: id, first, second }))
    }
}
