//! Leader election with leased keys in etcd.
//!
//! Each candidate puts one key under a common prefix. The key with the lowest creation revision leads, and that
//! revision is the epoch. The lease only triggers the handover. A former leader is kept from writing by comparing the
//! epoch in every transaction; see [`Leadership::epoch`].
//!
//! etcd before 3.5.23 can renew a lease during its revocation (etcd-io/etcd#20616). That is harmless, because the
//! former leader's writes are still refused.

use std::time::Duration;

use bytes::Bytes;
use common_etcd_core::kv::{Event, KeyRange, Revision};
use common_etcd_core::request::{Compare, Op, Page, ReadRange, Txn};
use common_runtime::retry::{self, Retryable};

use crate::cluster::Etcd;
use crate::error::{Error, WatchError, WriteError};
use crate::lease::Lease;
use crate::watch_stream::WatchMessage;

/// Delay before a candidate retries after a transient failure.
const PAUSE: Duration = Duration::from_secs(1);

/// Time limit for removing the key of a candidate that withdraws.
const GIVE_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum attempts to put the candidate's key while the outcome is unknown.
const PUT_ATTEMPTS: usize = 5;

/// The leader's handle. Dropping it stops the keep-alive and lets the lease expire; [`Leadership::resign`] hands over
/// at once.
#[derive(Debug)]
pub struct Leadership {
    etcd: Etcd,
    lease: Lease,
    key: Bytes,
    epoch: Revision,
}

/// Registers a candidate under `prefix` and waits indefinitely until it leads. The prefix must contain only candidates'
/// keys. The key ends with `suffix`, and has the value `holder`. `ttl`, rounded up to seconds, is how long a dead
/// leader blocks the next. `waiting` is called when another candidate leads.
///
/// Returns `None` if `give_up` resolves first. The key is then deleted. If that fails or the future is dropped, the key
/// expires with its lease.
///
/// # Errors
/// A permanent failure, or [`Error::LeaseGone`] if the lease expired while waiting. In that case, campaign again.
pub async fn campaign(
    etcd: &Etcd,
    prefix: &[u8],
    suffix: &str,
    holder: &[u8],
    ttl: Duration,
    waiting: impl FnMut(),
    give_up: impl Future<Output = ()>,
) -> Result<Option<Leadership>, Error> {
    let mut give_up = std::pin::pin!(give_up);
    let lease = tokio::select! {
        lease = Lease::grant(etcd, ttl) => lease?,
        () = &mut give_up => return Ok(None),
    };
    let mut key = prefix.to_vec();
    key.extend_from_slice(format!("{:016x}{suffix}", lease.id()).as_bytes());
    let candidate = Candidate { etcd, prefix, key: key.into(), lease };
    let lease_gone_error = Err(Error::LeaseGone { labels: etcd.labels() });
    let led = tokio::select! {
        led = candidate.lead(Bytes::copy_from_slice(holder), waiting) => led.map(Some),
        () = candidate.lease.lost() => lease_gone_error,
        () = &mut give_up => Ok(None),
    }?;
    let Candidate { key, lease, .. } = candidate;
    let Some(epoch) = led else {
        // Otherwise the next candidate would have to wait for this key to expire.
        let _ = tokio::time::timeout(GIVE_UP_TIMEOUT, lease.revoke(etcd)).await;
        return Ok(None);
    };
    Ok(Some(Leadership { etcd: etcd.clone(), lease, key, epoch }))
}

impl Leadership {
    pub fn key(&self) -> &Bytes {
        &self.key
    }

    /// The leader's epoch: the creation revision of its key. Every write of the leader must compare it
    /// ([`Compare::CreateRevision`] of [`Leadership::key`]).
    pub fn epoch(&self) -> Revision {
        self.epoch
    }

    /// Resolves when the lease may have expired: etcd reports it gone, or its TTL has passed on the local clock since
    /// the last successful keep-alive was sent. The loss is permanent.
    pub async fn lost(&self) {
        self.lease.lost().await;
    }

    /// Revokes the lease, which deletes the key. If this fails, the lease expires by itself.
    pub async fn resign(self) -> Result<(), Error> {
        self.lease.revoke(&self.etcd).await
    }
}

struct Candidate<'a> {
    etcd: &'a Etcd,
    prefix: &'a [u8],
    key: Bytes,
    lease: Lease,
}

impl Candidate<'_> {
    /// Puts the key and waits until all older keys are deleted. Returns the key's creation revision.
    async fn lead(&self, holder: Bytes, mut waiting: impl FnMut()) -> Result<Revision, Error> {
        let epoch = self.put(holder).await?;
        loop {
            let page = self.candidates().await?;
            if !page.kvs.iter().any(|kv| kv.key == self.key && kv.create_revision == epoch) {
                // Another client deleted our key.
                return Err(Error::LeaseGone { labels: self.etcd.labels() });
            }
            let older = page.kvs.iter().filter(|kv| kv.create_revision < epoch);
            let Some(before) = older.max_by_key(|kv| kv.create_revision) else {
                return Ok(epoch);
            };
            tracing::info!(key = %common_etcd_core::kv::printable(&before.key), "waiting behind another leader or candidate");
            waiting();
            self.wait_for_deletion(before.key.clone(), page.revision + 1).await?;
        }
    }

    /// Creates the key unless it exists. The lease ID makes the key unique, so a retry after an unknown outcome is
    /// safe.
    async fn put(&self, holder: Bytes) -> Result<Revision, Error> {
        let key = &self.key;
        let txn = Txn {
            compares: vec![Compare::absent(key.clone())],
            success: vec![Op::Put { key: key.clone(), value: holder, lease: self.lease.id() }],
            failure: vec![Op::Get { key: key.clone() }],
        };
        let mut attempts = 1;
        loop {
            match self.etcd.txn(txn.clone()).await {
                Ok(reply) if reply.succeeded => return Ok(reply.revision),
                Ok(reply) => match reply.gets.into_iter().flatten().next() {
                    Some(kv) => return Ok(kv.create_revision),
                    // Should be impossible: the compare found the key, but the get did not.
                    None if attempts < PUT_ATTEMPTS => {}
                    None => return Err(Error::LeaseGone { labels: self.etcd.labels() }),
                },
                Err(WriteError::Unknown(error)) if attempts < PUT_ATTEMPTS => {
                    tracing::warn!(%error, "the outcome of the candidacy is unknown: trying again");
                    tokio::time::sleep(retry::jitter(PAUSE)).await;
                }
                Err(failure) => return Err(failure.error().clone()),
            }
            attempts += 1;
        }
    }

    async fn candidates(&self) -> Result<Page, Error> {
        let request = ReadRange { range: KeyRange::prefix(self.prefix), limit: 0, keys_only: true, revision: 0 };
        (|| self.etcd.read(request.clone()))
            .retry(retry::constant(PAUSE))
            .when(Error::is_transient)
            .notify(|error, _| tracing::warn!(%error, "cannot read the leader: trying again"))
            .await
    }

    /// Returns when `key` was deleted, or when the watch has ended and the candidates should be read again.
    async fn wait_for_deletion(&self, key: Bytes, from: Revision) -> Result<(), Error> {
        let range = KeyRange::single(key);
        let ended = match self.etcd.watch(range, from).await {
            Err(ended) => ended,
            Ok(mut watch) => loop {
                match watch.next().await {
                    Ok(WatchMessage::Events { events, .. })
                        if events.iter().any(|event| matches!(event, Event::Delete { .. })) =>
                    {
                        return Ok(());
                    }
                    Ok(_) => {}
                    Err(ended) => break ended,
                }
            },
        };
        match ended {
            WatchError::Client(error) if !error.is_transient() => Err(error),
            ended => {
                tracing::debug!(error = %ended, "reading the leader again");
                tokio::time::sleep(retry::jitter(PAUSE)).await;
                Ok(())
            }
        }
    }
}
