//! Checks the cluster ID and the server's features before a new connection is used.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::cluster::{Etcd, Inner, STATUS};
use crate::connection::{Connection, Method};
use crate::error::Error;
use crate::fault::Fault;
use crate::pool::Member;
use crate::read::RANGE;
use crate::rpc;
use crate::version;

/// Timeout for reading a member's cluster ID, which needs no disk or peer access.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(3);

impl Etcd {
    /// Whether a member has denied its status to this user. etcd 3.5.28 to 3.5.31 and 3.6.0 to 3.6.11 allow it only for the root role.
    pub fn denies_status(&self) -> bool {
        self.inner.denies_status.load(Ordering::Relaxed)
    }

    /// Whether any member has answered this client, with or without a quorum.
    pub fn has_answered(&self) -> bool {
        self.inner.pinned_cluster_id().is_some()
    }
}

impl Inner {
    /// Queries which cluster the member behind a connection belongs to, once per connection. A failure means that
    /// nothing else was sent over it.
    pub(crate) async fn verify(
        &self,
        member: &Arc<Member>,
        connection: &Arc<Connection>,
        call: &'static str,
    ) -> Result<(), Fault> {
        let ask = || async {
            let timeout = self.request_timeout.min(self.connect_timeout + VERIFY_TIMEOUT);
            // Name the caller's request in errors, instead of this internal status request.
            let method = Method { call, ..STATUS };
            let status = self.send(member, connection, method, rpc::status(), timeout);
            // Poll the status request first, so that it opens the connection and receives any connection error.
            let (mut response, listed) =
                tokio::join!(biased; status, self.list_unless_proxy(member, connection, timeout));
            let record_members = || {
                if let Some(listed) = listed? {
                    self.record_members(member, connection, &listed);
                }
                Ok(())
            };
            if matches!(&response, Err(fault) if fault.stale_token) {
                response = self.send(member, connection, method, rpc::status(), timeout).await;
            }
            if matches!(&response, Err(Fault { error: Error::PermissionDenied { .. }, .. })) {
                // The user may not call Status, so verify with a read: its response also has the cluster ID, and a
                // learner rejects it.
                let read = self.send(member, connection, Method { call, ..RANGE }, self.probe(), timeout);
                read.await.map_err(|fault| Fault { no_effect: true, ..fault })?;
                self.denies_status.store(true, Ordering::Relaxed);
                self.omits_leases.store(true, Ordering::Relaxed);
                return record_members();
            }
            let status = response.map_err(|fault| Fault { no_effect: true, ..fault })?;
            self.omits_leases.fetch_or(version::omits_leases(status.version()), Ordering::Relaxed);
            self.has_range_stream.fetch_or(version::has_range_stream(status.version()), Ordering::Relaxed);
            if status.is_learner() {
                let endpoint = member.url().to_owned();
                return Err(Fault::unsent(Error::Learner { labels: self.labels(), endpoint }));
            }
            record_members()?;
            // The next connection through a load balancer may lead to a member with a leader.
            if status.leader() == 0 && member.is_balancer_of_several() {
                let endpoint = member.url().to_owned();
                let problem = "etcdserver: no leader".to_owned();
                return Err(Fault::unsent(Error::LostQuorum { labels: self.labels(), endpoint, problem }));
            }
            Ok(())
        };
        // A failure is kept, so that requests waiting for the same connection fail with it instead of querying again one
        // by one; the next request makes a new connection.
        let verified = connection.verified.get_or_init(ask).await.clone();
        if verified.is_err() {
            member.discard(connection);
        }
        verified
    }
}
