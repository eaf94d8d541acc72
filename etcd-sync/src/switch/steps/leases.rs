//! Waits for applications that no longer write, but still renew a lease. Such a lease is often a leader's lock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use common_etcd::{Etcd, LeaseTimes};
use common_runtime::countdown::Countdown;
use common_text::wrap;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::cluster::listing::leased_keys;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::time::{Instant, sleep};

use crate::output::instruct;

/// A lease counts as abandoned after half of its time without a renewal, because clients usually renew after a third. The
/// wait for that ends after this many seconds without one.
const UNRENEWED_MAX_S: i64 = 30;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const LOOKUPS_AT_ONCE: usize = 64;

const UNREADABLE: &str = "the primary's leases cannot be read";

/// The plain keys are listed again after the writers have stopped, unless that would prolong the write pause by more.
const SECOND_LISTING_MAX: Duration = Duration::from_secs(1);

/// The primary's plain keys that have had a lease.
pub(super) struct Leases<'a> {
    etcd: &'a Etcd,
    scope: &'a Scope,
    ranges: Vec<KeyRange>,
    keys: Vec<Bytes>,
    listing_time: Duration,
}

/// A lease whose holder may still run.
struct LiveLease {
    keys: Vec<Bytes>,
    remaining_s: i64,
    /// The wait for this lease is over, but its next renewal is not overdue yet.
    is_long: bool,
}

/// The keys of the leases that are not known to be abandoned.
pub(super) struct HeldLeases {
    pub keys: LeasedKeys,
    /// One of them has had a renewal just now.
    pub is_renewed: bool,
}

impl<'a> Leases<'a> {
    /// Lists the keys in the plain `ranges`. Call it before the writers stop, because it reads all of those keys.
    pub(super) async fn find(etcd: &'a Etcd, scope: &'a Scope, ranges: Vec<KeyRange>) -> Result<Self> {
        let began = Instant::now();
        let keys = leased_keys(etcd, scope, ranges.clone()).await.context(UNREADABLE)?;
        Ok(Leases { etcd, scope, ranges, keys, listing_time: began.elapsed() })
    }

    /// Waits until no lease is renewed any more, or until the deadline. With `is_unattended`, it returns as soon as it has
    /// seen a renewal of each, because nobody would stop them.
    pub(super) async fn await_abandoned(mut self, deadline: Instant, is_unattended: bool) -> Result<HeldLeases> {
        // A lock's key can be named after its lease, so a restarted holder has a new one.
        if self.listing_time < SECOND_LISTING_MAX {
            self = Leases::find(self.etcd, self.scope, self.ranges).await?;
        }
        let mut live = self.read_live().await?;
        if live.values().any(|lease| !lease.is_long) {
            let text = format!("Waiting until the leases of these keys are no longer renewed: {}.", keys_of(&live));
            instruct(&wrap(&text, "     ", "     "));
        }
        let mut renewed = BTreeSet::new();
        let _countdown =
            Countdown::start("waiting for the leases, at most", deadline.saturating_duration_since(Instant::now()));
        while Instant::now() < deadline
            && live.iter().any(|(id, lease)| !(lease.is_long || is_unattended && renewed.contains(id)))
        {
            sleep(POLL_INTERVAL).await;
            let earlier = std::mem::replace(&mut live, self.read_live().await?);
            let is_renewed = |id: &i64| earlier.get(id).is_none_or(|old| live[id].remaining_s >= old.remaining_s);
            renewed.extend(live.keys().copied().filter(is_renewed));
        }
        Ok(HeldLeases { keys: keys_of(&live), is_renewed: live.values().any(|lease| !lease.is_long) })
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
            let LeaseTimes { granted_s, remaining_s } = times?;
            // etcd rounds the remaining time down.
            let unrenewed_s = granted_s - remaining_s - 1;
            let is_long = unrenewed_s > UNRENEWED_MAX_S;
            (unrenewed_s <= granted_s / 2).then_some((id, LiveLease { keys, remaining_s, is_long }))
        });
        Ok(live.collect())
    }
}

fn keys_of(leases: &BTreeMap<i64, LiveLease>) -> LeasedKeys {
    LeasedKeys::of(leases.values().flat_map(|lease| &lease.keys))
}
