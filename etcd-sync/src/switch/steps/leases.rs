//! Waits for applications that no longer write, but still renew a lease. Such a lease is often a leader's lock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use common_etcd::{Etcd, LeaseTimes};
use common_runtime::countdown::Countdown;
use common_text::wrap;
use etcd_sync_core::etcd::kv::{KeyRange, Revision, printable};
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_model::findings::{Check, WarningId};
use etcd_sync_pair::cluster::listing::leased_keys;
use etcd_sync_pair::preflight::is_reviewed;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use tokio::time::{Instant, sleep};

use crate::output::instruct;
use crate::switch::Context;
use crate::switch::running_writers::{Locks, RunningWriters};

/// A lease counts as abandoned after half of its time without a renewal, because clients usually renew after a third. The
/// wait for that ends after this many seconds without one.
const UNRENEWED_MAX_S: i64 = 30;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const LOOKUPS_AT_ONCE: usize = 64;

const UNREADABLE: &str = "the keys with a lease cannot be read";

/// The plain keys are listed again after the writers have stopped, unless that would prolong the write pause by more.
const SECOND_LISTING_MAX: Duration = Duration::from_secs(1);

/// The primary's plain keys that have had a lease, and are not reviewed.
pub(super) struct Leases<'a> {
    context: &'a Context<'a>,
    ranges: Vec<KeyRange>,
    keys: Vec<Bytes>,
    listing_time: Duration,
    /// The primary's revision before the listing.
    listed_at: Revision,
}

/// A lease whose holder may still run.
struct LiveLease {
    keys: Vec<Bytes>,
    remaining_s: i64,
    /// The wait for this lease is over, but its next renewal is not overdue yet.
    is_long: bool,
}

impl<'a> Leases<'a> {
    /// Lists the keys in the plain `ranges`. Call it before the writers stop, because it reads all of those keys.
    pub(super) async fn find(context: &'a Context<'a>, ranges: Vec<KeyRange>) -> Result<Self> {
        let began = Instant::now();
        let primary = &context.pair.primary;
        let listed_at = if ranges.is_empty() { 0 } else { primary.identity().await.context(UNREADABLE)?.revision };
        let keys = leased_keys(primary, context.scope, ranges.clone()).await.context(UNREADABLE)?;
        let keys = unreviewed(keys, &context.config.reviewed);
        Ok(Leases { context, ranges, keys, listing_time: began.elapsed(), listed_at })
    }

    /// Whether an application may have taken a lock between the listing and `revision`.
    pub(super) fn may_have_changed(&self, revision: Revision) -> bool {
        revision != self.listed_at
    }

    /// Applies [`await_abandoned`] to the primary.
    pub(super) async fn await_abandoned(&mut self, limit: Duration) -> Result<RunningWriters> {
        let Context { procedure, pair, .. } = self.context;
        let needs_no_stop = procedure.confirm.yes || Check::Locks.is_in(&procedure.accept);
        // A lock's key can be named after its lease, so a restarted holder has a new one.
        if self.listing_time < SECOND_LISTING_MAX {
            *self = Leases::find(self.context, self.ranges.clone()).await?;
        }
        await_abandoned(&pair.primary, &self.keys, limit, needs_no_stop).await.map(RunningWriters::Locks)
    }
}

/// Removes the keys that `--reviewed` names.
pub fn unreviewed(mut keys: Vec<Bytes>, reviewed: &[String]) -> Vec<Bytes> {
    keys.retain(|key| !is_reviewed(reviewed, Check::Locks, &WarningId::LeasedKeys.about(&[&printable(key)])));
    keys
}

/// Waits until no lease of these keys is renewed any more, or for `limit`. If nobody will stop the holders
/// (`needs_no_stop`), it returns as soon as it has seen a renewal of each.
pub async fn await_abandoned(etcd: &Etcd, keys: &[Bytes], limit: Duration, needs_no_stop: bool) -> Result<Locks> {
    if keys.is_empty() {
        return Ok(Locks::default());
    }
    let deadline = Instant::now() + limit;
    let mut live = read_live(etcd, keys).await?;
    if live.values().any(|lease| !lease.is_long) {
        let text = format!("Waiting until the leases of these keys are no longer renewed: {}.", keys_of(&live));
        instruct(&wrap(&text, "     ", "     "));
    }
    let mut renewed = BTreeSet::new();
    let _countdown = Countdown::start("waiting for the leases, at most", limit);
    while Instant::now() < deadline
        && live.iter().any(|(id, lease)| !(lease.is_long || needs_no_stop && renewed.contains(id)))
    {
        sleep(POLL_INTERVAL).await;
        let earlier = std::mem::replace(&mut live, read_live(etcd, keys).await?);
        let is_renewed = |id: &i64| earlier.get(id).is_none_or(|old| live[id].remaining_s >= old.remaining_s);
        renewed.extend(live.keys().copied().filter(is_renewed));
    }
    Ok(Locks { keys: keys_of(&live), is_renewed: live.values().any(|lease| !lease.is_long) })
}

/// Reads the keys again, because a restarted application has a new lease.
async fn read_live(etcd: &Etcd, keys: &[Bytes]) -> Result<BTreeMap<i64, LiveLease>> {
    let found: Vec<_> = etcd.get_many(keys.to_vec(), 0).try_collect().await.context(UNREADABLE)?;
    let mut by_lease: BTreeMap<i64, Vec<Bytes>> = BTreeMap::new();
    for kv in found.into_iter().flatten().filter(|kv| kv.lease != 0) {
        by_lease.entry(kv.lease).or_default().push(kv.key);
    }
    let lookups = stream::iter(by_lease.keys().copied()).map(|id| etcd.lease_times(id));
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

fn keys_of(leases: &BTreeMap<i64, LiveLease>) -> LeasedKeys {
    LeasedKeys::of(leases.values().flat_map(|lease| &lease.keys))
}
