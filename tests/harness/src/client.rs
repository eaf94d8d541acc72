//! An independent etcd client, built on `etcd-client`. It shares only the core's data types with `etcd-sync-pair`, so
//! it can expose bugs in the store.
//!
//! It uses plaintext, for which TLS members open an extra loopback port. Enabling tonic's TLS feature here would also
//! enable it in the programs under test.

mod convert;
mod member;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use etcd_client::{Client as Etcd, Error, GetOptions, GetResponse, KvClient, WatchOptions, WatchStream};
use etcd_sync_core::etcd::kv::{Event, KeyRange, KeyValue, Revision};
use etcd_sync_core::etcd::request::{Page, ReadRange, Txn, TxnReply};

use member::{Failure, Member};

/// Request timeout for a single-member cluster. Generous, because test machines are busy.
const SINGLE_MEMBER_TIMEOUT: Duration = Duration::from_secs(30);
/// Request timeout per member of a larger cluster. A paused member never refuses a request.
const PER_MEMBER_TIMEOUT: Duration = Duration::from_secs(8);

/// A client that fails over between a cluster's members. Clones share their connections.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

struct Shared {
    members: Vec<Member>,
    /// The member that last responded, which is tried first.
    current: AtomicUsize,
}

impl Client {
    /// Creates a client, with optional user and password. Connects on the first request.
    pub fn new(urls: Vec<String>, user: Option<(&str, &str)>) -> Client {
        let timeout = if urls.len() > 1 { PER_MEMBER_TIMEOUT } else { SINGLE_MEMBER_TIMEOUT };
        let members = urls.into_iter().map(|url| Member::new(url, user, timeout)).collect();
        Client { shared: Arc::new(Shared { members, current: AtomicUsize::new(0) }) }
    }

    /// Reads a key, and also returns the revision of the read.
    pub async fn get(&self, key: &[u8]) -> Result<(Option<KeyValue>, Revision)> {
        let get = |etcd| {
            let key = key.to_vec();
            async move { kv(etcd).get(key, None).await }
        };
        let mut response = self.try_members(get).await?;
        Ok((response.take_kvs().pop().map(convert::key_value), convert::revision(response.header())))
    }

    /// A page of keys, in key order.
    pub async fn read(&self, request: ReadRange) -> Result<Page> {
        let ReadRange { range, limit, keys_only, revision } = &request;
        let mut options = convert::get_range(GetOptions::new(), range).with_limit(*limit).with_revision(*revision);
        if *keys_only {
            options = options.with_keys_only();
        }
        let mut response = self.range(range, options).await?;
        Ok(Page {
            kvs: response.take_kvs().into_iter().map(convert::key_value).collect(),
            more: response.more(),
            count: response.count(),
            revision: convert::revision(response.header()),
        })
    }

    /// Counts the keys in a range.
    pub async fn count(&self, range: &KeyRange) -> Result<usize> {
        let options = convert::get_range(GetOptions::new(), range).with_count_only();
        usize::try_from(self.range(range, options).await?.count()).context("a count is not negative")
    }

    pub async fn cluster_id(&self) -> Result<u64> {
        let response = self.try_members(async |etcd| kv(etcd).get("\0", None).await).await?;
        Ok(response.header().context("an answer has a header")?.cluster_id())
    }

    /// Sends a transaction at most once. Tries the next member only if nothing was sent. After a timeout or a broken
    /// connection, the outcome is unknown.
    pub async fn txn(&self, txn: Txn) -> Result<TxnReply> {
        let txn = convert::txn(txn);
        let mut last = anyhow!("the cluster has no members");
        for (index, member) in self.members() {
            let txn = txn.clone();
            match member.call(async move |etcd| kv(etcd).txn(txn).await).await {
                Ok(reply) => {
                    self.prefer(index);
                    return Ok(convert::txn_reply(&reply));
                }
                Err(Failure::Unsent(error)) => last = error,
                Err(Failure::Refused(error)) => return Err(error),
                Err(Failure::Unknown(error)) => {
                    self.prefer(index + 1);
                    return Err(error);
                }
            }
        }
        Err(last)
    }

    /// Watches a range, starting at revision `from`.
    pub async fn watch(&self, range: KeyRange, from: Revision) -> Result<Watch> {
        let options = convert::watch_range(WatchOptions::new(), &range).with_start_revision(from);
        let watch = |etcd: Etcd| {
            let start = range.start.clone();
            let options = options.clone();
            let mut client = etcd.watch_client().max_decoding_message_size(usize::MAX);
            async move { client.watch(start, Some(options)).await }
        };
        Ok(Watch { stream: self.try_members(watch).await? })
    }

    async fn range(&self, range: &KeyRange, options: GetOptions) -> Result<GetResponse> {
        let get = |etcd| {
            let start = range.start.clone();
            let options = options.clone();
            async move { kv(etcd).get(start, Some(options)).await }
        };
        self.try_members(get).await
    }

    /// Tries a read-only request on each member, for two rounds, until one answers or rejects it.
    async fn try_members<T, F>(&self, request: impl Fn(Etcd) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut last = anyhow!("the cluster has no members");
        for _ in 0..2 {
            for (index, member) in self.members() {
                match member.call(&request).await {
                    Ok(response) => {
                        self.prefer(index);
                        return Ok(response);
                    }
                    Err(Failure::Refused(error)) => return Err(error),
                    Err(Failure::Unsent(error) | Failure::Unknown(error)) => last = error,
                }
            }
        }
        Err(last)
    }

    /// All members, beginning with the preferred one.
    fn members(&self) -> impl Iterator<Item = (usize, &Member)> {
        let members = self.shared.members.iter().enumerate();
        let first = self.shared.current.load(Ordering::Relaxed);
        members.clone().skip(first).chain(members.take(first))
    }

    fn prefer(&self, index: usize) {
        self.shared.current.store(index % self.shared.members.len(), Ordering::Relaxed);
    }
}

/// Lifts etcd-client's 4 MiB response limit.
fn kv(etcd: Etcd) -> KvClient {
    etcd.kv_client().max_decoding_message_size(usize::MAX)
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.shared.members.iter().map(Member::url)).finish()
    }
}

/// A running watch. Cancelled on drop.
#[derive(Debug)]
pub struct Watch {
    stream: WatchStream,
}

impl Watch {
    /// Waits for at least one event. Does not reconnect if the member fails.
    pub async fn next(&mut self) -> Result<Vec<Event>> {
        loop {
            let response = self.stream.message().await?.context("the watch ended")?;
            if response.canceled() {
                bail!("etcd ended the watch at {}: {}", response.compact_revision(), response.cancel_reason());
            }
            if !response.events().is_empty() {
                return response.events().iter().map(convert::event).collect();
            }
        }
    }
}
