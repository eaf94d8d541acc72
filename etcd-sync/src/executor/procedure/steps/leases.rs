//! Waits for applications that no longer write, but still renew a lease. Such a lease is often a leader's lock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use common_etcd::{Etcd, LeaseTimes};
use common_text::wrap;
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::link::listing::leased_plain_keys;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::time::{Instant, sleep};

use crate::output::instruct;

/// A lease counts as abandoned after half of its time without a renewal, or after this many seconds. Clients usually renew
/// after a third.
const UNRENEWED_MAX_S: i64 = 30;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const LOOKUPS_AT_ONCE: usize = 64;

const UNREADABLE: &str = "the primary's leases cannot be read";

/// The primary's plain keys that have had a lease.
pub(super) struct Leases<'a> {
    etcd: &'a Etcd,
    keys: Vec<Bytes>,
}

/// A lease whose holder may still run.
struct LiveLease {
    keys: Vec<Bytes>,
    remaining_s: i64,
}

impl<'a> Leases<'a> {
    /// Lists the keys. Call it before the writers stop, because it reads all plain keys.
    pub(super) async fn find(etcd: &'a Etcd, scope: &Scope) -> Result<Self> {
        let leased = leased_plain_keys(etcd, scope).await.context(UNREADABLE)?;
        Ok(Leases { etcd, keys: leased.into_iter().map(|kv| kv.key).collect() })
    }

    /// Waits until no lease is renewed any more, and returns the keys of the others at the deadline. With `is_unattended`,
    /// it returns as soon as it has seen a renewal of each, because nobody would stop them.
    pub(super) async fn await_abandoned(&self, deadline: Instant, is_unattended: bool) -> Result<LeasedKeys> {
        let mut live = self.read_live().await?;
        if !live.is_empty() {
            let text = format!("Waiting until the leases of these keys are no longer renewed: {}.", keys_of(&live));
            instruct(&wrap(&text, "     ", "     "));
        }
        let mut renewed = BTreeSet::new();
        while Instant::now() < deadline && live.keys().any(|id| !(is_unattended && renewed.contains(id))) {
            sleep(POLL_INTERVAL).await;
            let earlier = std::mem::replace(&mut live, self.read_live().await?);
            let is_renewed = |id: &i64| earlier.get(id).is_none_or(|old| live[id].remaining_s >= old.remaining_s);
            renewed.extend(live.keys().copied().filter(is_renewed));
        }
        Ok(keys_of(&live))
    }

    /// Reads the keys again, because a restarted application has a new lease.
    async fn read_live(&self) -> Result<BTreeMap<i64, LiveLease>> {
        let found: Vec<_> = self.etcd.get_many(self.keys.clone(), 0).try_collect().await.context(UNREADABLE)?;
        let mut by_lease: BTreeMap<i64, Vec<Bytes>> = BTreeMap::new();
        for kv in found.into_iter().flatten().filter(|kv| kv.lease != 0) {
            by_lease.entry(kv.lease).or_default().push(kv.key);
        }
        let lookups = stream::iter(by_lease.keys().copied()).map(|id| self.etcd.lease_times(id));
        let times: Vec<_> = lookups.buffered(LOOKUPS_AT_ONCE).try_collect().await.context(UNREADABLE)?;
        let live = by_lease.into_iter().zip(times).filter_map(|((id, keys), times)| {
            let remaining_s = times.filter(may_be_renewed)?.remaining_s;
            Some((id, LiveLease { keys, remaining_s }))
        });
        Ok(live.collect())
    }
}

fn keys_of(leases: &BTreeMap<i64, LiveLease>) -> LeasedKeys {
    LeasedKeys::of(leases.values().flat_map(|lease| &lease.keys))
}

fn may_be_renewed(times: &LeaseTimes) -> bool {
    // etcd rounds the remaining time down.
    let unrenewed_s = times.granted_s - times.remaining_s - 1;
    unrenewed_s <= UNRENEWED_MAX_S.min(times.granted_s / 2)
}
