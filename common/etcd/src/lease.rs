//! An etcd lease with a keep-alive task and a local expiry deadline.

use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use crate::cluster::{Etcd, Inner};
use crate::connection::Method;
use crate::error::Error;
use crate::rpc::{self, Renewal};

const GRANT: Method = Method::new("a lease grant");
const REVOKE: Method = Method::new("a lease revocation");
const TIME_TO_LIVE: Method = Method::new("a lease lookup");
const KEEP_ALIVE: Method = Method::new("a lease keep-alive");

/// The times of a lease, in whole seconds. A renewal sets the remaining time back to the granted one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseTimes {
    pub granted_s: i64,
    pub remaining_s: i64,
}

/// A granted lease. Dropping it stops the keep-alive, and lets the lease expire.
#[derive(Debug)]
pub(crate) struct Lease {
    id: i64,
    validity: watch::Receiver<Validity>,
    task: JoinHandle<()>,
}

/// The time until which the lease is certain to exist, by the local clock.
#[derive(Clone, Copy, Debug)]
enum Validity {
    Until(Instant),
    Gone,
}

impl Etcd {
    /// Creates a lease that nothing renews, and returns its ID. etcd deletes its keys after `seconds`.
    pub async fn expiring_lease(&self, seconds: i64) -> Result<i64, Error> {
        let granted = self.inner.call(GRANT, rpc::lease_grant(seconds), self.inner.request_timeout).await?;
        Ok(granted.id())
    }

    /// Reads the times of a lease. Returns `None` if it has ended.
    pub async fn lease_times(&self, id: i64) -> Result<Option<LeaseTimes>, Error> {
        let request = rpc::call(move |mut client| async move { client.lease_time_to_live(id, None).await });
        let found = self.inner.call(TIME_TO_LIVE, request, self.inner.request_timeout).await?;
        Ok((found.ttl() >= 0).then(|| LeaseTimes { granted_s: found.granted_ttl(), remaining_s: found.ttl() }))
    }
}

impl Lease {
    /// Takes a lease of `ttl` (whole seconds, rounded up; etcd may grant more) and keeps it alive.
    pub(crate) async fn grant(etcd: &Etcd, ttl: Duration) -> Result<Self, Error> {
        let ttl = Duration::from_secs(ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0)).max(Duration::from_secs(1));
        let seconds = i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX);
        let sent = Instant::now();
        let granted = etcd.inner.call(GRANT, rpc::lease_grant(seconds), etcd.inner.request_timeout).await?;
        // etcd may grant a longer TTL than requested. The shorter one is safe.
        let ttl = ttl.min(Duration::from_secs(granted.ttl().max(1).unsigned_abs()));
        let (sender, validity) = watch::channel(Validity::Until(sent + ttl));
        let keeper = KeepAliveTask { etcd: etcd.clone(), id: granted.id(), ttl, validity: sender };
        Ok(Lease { id: granted.id(), validity, task: tokio::spawn(keeper.run(sent + ttl)) })
    }

    pub(crate) fn id(&self) -> i64 {
        self.id
    }

    /// Resolves as soon as the lease may have expired.
    pub(crate) async fn lost(&self) {
        let mut validity = self.validity.clone();
        loop {
            let until = match *validity.borrow_and_update() {
                Validity::Gone => return,
                Validity::Until(until) => until,
            };
            tokio::select! {
                // Check renewals first: if this task was blocked, the old deadline may have passed despite a renewal.
                biased;
                changed = validity.changed() => if changed.is_err() {
                    return sleep_until(until).await;
                },
                () = sleep_until(until) => return,
            }
        }
    }

    /// Ends the lease and deletes its keys.
    pub(crate) async fn revoke(self, etcd: &Etcd) -> Result<(), Error> {
        self.task.abort();
        let id = self.id;
        let request = rpc::call(move |mut client| async move { client.lease_revoke(id).await });
        let revoked = etcd.inner.call(REVOKE, request, etcd.inner.request_timeout).await;
        match revoked {
            // The lease had expired, or an earlier attempt revoked it.
            Ok(_) | Err(Error::LeaseGone { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct KeepAliveTask {
    etcd: Etcd,
    id: i64,
    ttl: Duration,
    validity: watch::Sender<Validity>,
}

impl KeepAliveTask {
    /// Renews the lease every third of its TTL. A missed deadline is final, because another candidate may already lead.
    async fn run(self, mut until: Instant) {
        let mut next = until - self.ttl + self.ttl / 3;
        loop {
            sleep_until(next).await;
            let sent = Instant::now();
            let kept = tokio::select! {
                kept = self.etcd.inner.keep_alive(self.id, self.ttl / 3) => kept,
                () = sleep_until(until) => break,
            };
            match kept {
                Ok(()) => {
                    until = sent + self.ttl;
                    next = sent + self.ttl / 3;
                    self.validity.send_replace(Validity::Until(until));
                }
                Err(Error::LeaseGone { .. }) => break,
                Err(error) => {
                    // The pool logs a warning when it starts the member's back-off.
                    tracing::debug!(%error, "lease keep-alive failed");
                    next = Instant::now() + self.ttl / 20;
                }
            }
        }
        tracing::warn!(side = %self.etcd.labels(), "the leader lease may have expired");
        self.validity.send_replace(Validity::Gone);
    }
}

impl Inner {
    /// Renews a lease once, with a timeout of `per_member` for each member that is tried.
    async fn keep_alive(&self, id: i64, per_member: Duration) -> Result<(), Error> {
        match self.call(KEEP_ALIVE, rpc::lease_keep_alive(id), per_member).await? {
            Renewal::Renewed => Ok(()),
            Renewal::LeaseGone => Err(Error::LeaseGone { labels: self.labels() }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn renewed_lease_is_not_reported_lost_when_polled_after_its_old_deadline() {
        let ttl = Duration::from_millis(20);
        // Repeat, because an unbiased `select!` would fail only half of the time.
        for _ in 0..20 {
            let until = Instant::now() + ttl;
            let (sender, validity) = watch::channel(Validity::Until(until));
            let lease = Lease { id: 1, validity, task: tokio::spawn(async {}) };
            let mut lost = pin!(lease.lost());
            if lost.as_mut().now_or_never().is_some() {
                continue;
            }
            sender.send_replace(Validity::Until(until + Duration::from_secs(3_600)));
            sleep_until(until + ttl).await;
            assert!(lost.as_mut().now_or_never().is_none());
            sender.send_replace(Validity::Gone);
            lost.await;
        }
    }
}
