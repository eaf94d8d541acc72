//! Leaves a member that has stopped answering, long before a request to it times out.
//!
//! A slow member is not left. It still answers a status request, which needs no disk and no peer.

use std::sync::Arc;
use std::time::Duration;

use common_runtime::retry::jitter;
use futures_util::future::{select_all, select_ok};
use tokio::time::{Instant, sleep};

use crate::attempts::Attempts;
use crate::cluster::{Inner, STATUS};
use crate::connection::Connection;
use crate::error::Error;
use crate::fault::Fault;
use crate::pool::Member;
use crate::read::RANGE;
use crate::rpc;

/// The silence after which the member is asked for its status, and then the one after which other members are asked.
/// Twice this time is well below the three seconds that `status` and the monitor wait for a cluster.
const SILENCE: Duration = Duration::from_millis(750);

/// New connections to a load balancer, which may send some of them to the silent member again, and the time between two.
const BALANCER_CONNECTIONS: u32 = 6;
const RECONNECTION_INTERVAL: Duration = Duration::from_millis(150);

/// The connections to a load balancer that may be opened for one watch.
const DEDICATED_CONNECTIONS_MAX: u32 = 5;

/// A connection over which a linearizable read has just succeeded.
struct Alternative {
    member: Arc<Member>,
    connection: Arc<Connection>,
}

impl Inner {
    /// Awaits an idempotent `request` to `member`. Returns `None` if it has failed or hangs, and the next attempt is due.
    ///
    /// # Errors
    /// The request has failed for a reason that no other member would change.
    pub(crate) async fn try_member<T>(
        &self,
        attempts: &mut Attempts<'_>,
        member: &Arc<Member>,
        call: &'static str,
        request: impl Future<Output = Result<T, Fault>>,
    ) -> Result<Option<T>, Error> {
        let began = Instant::now();
        let hang = async {
            let connection = member.current_connection();
            sleep(SILENCE).await;
            // Most requests never get here, so the box keeps their futures small.
            Box::pin(self.await_alternative(attempts, member, connection, call)).await
        };
        let alternative = tokio::select! {
            biased;
            response = request => return match response {
                Ok(response) => Ok(Some(response)),
                Err(fault) => attempts.failed(member, fault).map(|()| None),
            },
            alternative = hang => alternative,
        };
        attempts.failed(member, Fault::timeout(self.call_context(member, call), began.elapsed()))?;
        attempts.allow(&alternative.member);
        alternative.member.adopt(alternative.connection);
        self.pool.record_success(&alternative.member);
        Ok(None)
    }

    /// Opens a connection that is not shared. A load balancer may send it to a member that hangs, so further ones follow
    /// at intervals, and the first to end decides.
    pub(crate) async fn dedicated_connection(
        &self,
        member: &Arc<Member>,
        call: &'static str,
    ) -> Result<Arc<Connection>, Fault> {
        let count = if member.is_balancer_of_several() { DEDICATED_CONNECTIONS_MAX } else { 1 };
        let connect = |index: u32| async move {
            if index > 0 {
                sleep(SILENCE * index).await;
            }
            let connection = Connection::new(&member.dial);
            self.verify(member, &connection, call).await.map(|()| connection)
        };
        select_all((0..count).map(|index| Box::pin(connect(index)))).await.0
    }

    /// Resolves once another connection serves while this one answers nothing.
    async fn await_alternative(
        &self,
        attempts: &Attempts<'_>,
        member: &Arc<Member>,
        mut connection: Option<Arc<Connection>>,
        call: &'static str,
    ) -> Alternative {
        loop {
            if let Some(connection) = connection.as_ref().filter(|_| !self.has_one_member()) {
                let status = async {
                    self.verify(member, connection, call).await?;
                    self.send(member, connection, STATUS, rpc::status(), self.request_timeout).await
                };
                let search = async {
                    loop {
                        let received = connection.received().bytes();
                        sleep(SILENCE).await;
                        // On a saturated link, the status waits behind other responses.
                        if connection.received().bytes() == received
                            && let Some(alternative) = self.find_alternative(attempts, member).await
                        {
                            return alternative;
                        }
                    }
                };
                tokio::select! {
                    biased;
                    _ = status => {}
                    alternative = search => return alternative,
                }
            }
            // The request itself may have moved to a new connection.
            connection = member.current_connection().or(connection);
            sleep(SILENCE).await;
        }
    }

    /// Reads from all untried members at once, and over new connections to `silent` if it may be a load balancer.
    async fn find_alternative(&self, attempts: &Attempts<'_>, silent: &Arc<Member>) -> Option<Alternative> {
        let reconnections = if attempts.may_reconnect(silent) { BALANCER_CONNECTIONS } else { 0 };
        let reconnect = |index: u32| async move {
            // Concurrent requests would otherwise connect together, and round robin could give one only the silent member.
            sleep(jitter(RECONNECTION_INTERVAL) * index).await;
            self.read_over(Alternative { member: Arc::clone(silent), connection: Connection::new(&silent.dial) }).await
        };
        let reconnected = first_success((0..reconnections).map(reconnect).collect());
        let known = self.first_to_serve(attempts.untried());
        // The record is in the other cluster, which may be down. So the known members do not wait for it.
        let recorded = async {
            self.look_up_members().await;
            self.first_to_serve(attempts.untried()).await
        };
        tokio::select! {
            Some(alternative) = reconnected => Some(alternative),
            Some(alternative) = known => Some(alternative),
            Some(alternative) = recorded => Some(alternative),
            else => None,
        }
    }

    async fn first_to_serve(&self, members: Vec<Arc<Member>>) -> Option<Alternative> {
        let mut reads = Vec::new();
        for member in members {
            let connection = member.connection().await;
            reads.push(self.read_over(Alternative { member, connection }));
        }
        first_success(reads).await
    }

    async fn read_over(&self, candidate: Alternative) -> Result<Alternative, Fault> {
        let Alternative { member, connection } = &candidate;
        self.verify(member, connection, RANGE.call).await?;
        self.send(member, connection, RANGE, self.probe(), self.request_timeout).await?;
        Ok(candidate)
    }
}

async fn first_success(reads: Vec<impl Future<Output = Result<Alternative, Fault>>>) -> Option<Alternative> {
    if reads.is_empty() {
        return None;
    }
    select_ok(reads.into_iter().map(Box::pin)).await.ok().map(|(alternative, _)| alternative)
}
