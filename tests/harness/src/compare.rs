//! Dumps and compares clusters, and polls for conditions.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::state::StateKeys;

use crate::client::Client;

/// Keys per page of a dump.
const PAGE_KEYS: i64 = 1000;

/// Reads all keys in `range` at one revision. Revision 0 means the current one.
pub async fn dump(client: &Client, range: &KeyRange, mut revision: Revision) -> Result<BTreeMap<Bytes, KeyValue>> {
    let mut all = BTreeMap::new();
    let mut rest = range.clone();
    loop {
        let request = ReadRange { range: rest.clone(), limit: PAGE_KEYS, keys_only: false, revision };
        let page =
            client.read(request).await.with_context(|| format!("read a page from {}", printable(&rest.start)))?;
        if revision == 0 {
            revision = page.revision;
        }
        // The smallest key after the last one.
        let last = page.kvs.last().map(|kv| Bytes::from([&kv.key[..], &b"\0"[..]].concat()));
        all.extend(page.kvs.into_iter().map(|kv| (kv.key.clone(), kv)));
        match last {
            Some(next) if page.more => rest = range.from(next),
            _ => return Ok(all),
        }
    }
}

/// Dumps a standby's `/registry/`, with deferred objects under their live keys.
pub async fn dump_standby(client: &Client, keys: &StateKeys, revision: Revision) -> Result<BTreeMap<Bytes, KeyValue>> {
    let mut all = dump(client, &KeyRange::prefix(b"/registry/"), revision).await?;
    let waiting = dump(client, &KeyRange::prefix(&keys.waiting_prefix), revision).await?;
    for (entry, kv) in waiting {
        let key = keys.waiting_key(&entry).context("it lies there")?;
        all.insert(key.clone(), KeyValue { key, ..kv });
    }
    Ok(all)
}

/// How a copy differs from what was expected.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Difference {
    /// Expected keys that are missing.
    pub missed: Vec<Bytes>,
    /// Unexpected keys.
    pub surplus: Vec<Bytes>,
    /// Keys with a different value.
    pub mismatched: Vec<Bytes>,
}

impl Difference {
    /// Compares keys and values. Ignores revisions, which differ between clusters.
    pub fn between(expected: &BTreeMap<Bytes, KeyValue>, actual: &BTreeMap<Bytes, KeyValue>) -> Difference {
        let mut difference = Difference::default();
        for (key, kv) in expected {
            match actual.get(key) {
                None => difference.missed.push(key.clone()),
                Some(other) if other.value != kv.value => difference.mismatched.push(key.clone()),
                Some(_) => {}
            }
        }
        difference.surplus.extend(actual.keys().filter(|key| !expected.contains_key(*key)).cloned());
        difference
    }

    pub fn is_empty(&self) -> bool {
        self.missed.is_empty() && self.surplus.is_empty() && self.mismatched.is_empty()
    }
}

/// Prints the count and the first ten keys of each category.
impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, keys) in [("missed", &self.missed), ("surplus", &self.surplus), ("mismatched", &self.mismatched)] {
            let shown: Vec<String> = keys.iter().take(10).map(|key| printable(key)).collect();
            writeln!(f, "{} {kind}: {}", keys.len(), shown.join(", "))?;
        }
        Ok(())
    }
}

/// Polls `condition` until it returns `Ok(None)`. On timeout, fails with the last reason or error.
pub async fn await_until<C, F>(what: &str, timeout: Duration, mut condition: C) -> Result<()>
where
    C: FnMut() -> F,
    F: Future<Output = Result<Option<String>>>,
{
    let started = Instant::now();
    loop {
        let call_started = Instant::now();
        let reason = match condition().await {
            Ok(None) => return Ok(()),
            Ok(Some(reason)) => reason,
            Err(error) => format!("{error:#}"),
        };
        if started.elapsed() >= timeout {
            bail!("waited {timeout:?} in vain until {what}; at last: {reason}");
        }
        tokio::time::sleep(poll_pause(call_started.elapsed(), started.elapsed())).await;
    }
}

/// The pause between two polls. It grows with the duration of a poll and with the time waited so far, so that waiting
/// tests leave the cores to the others.
fn poll_pause(poll: Duration, waited: Duration) -> Duration {
    let back_off = (waited / 8).clamp(Duration::from_millis(20), Duration::from_millis(100));
    (poll * 2).clamp(back_off, Duration::from_secs(10))
}

/// Like [`await_until`], but waits for `Ok(true)`.
pub async fn await_true<C, F>(what: &str, timeout: Duration, mut condition: C) -> Result<()>
where
    C: FnMut() -> F,
    F: Future<Output = Result<bool>>,
{
    await_until(what, timeout, || {
        let answer = condition();
        async move { Ok((!answer.await?).then(|| "not yet".to_owned())) }
    })
    .await
}
