//! Records the primary's plain keys that have a lease, so that a failover can name the locks that it ends.
//!
//! A listing makes etcd read all values. So the keys are listed once, and then follow the session's watch.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, WatchMessage};
use common_runtime::lock;
use etcd_sync_core::etcd::kv::{Event, Revision};
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::cluster::listing::{LEASED_KEYS_MAX, leased_keys};
use etcd_sync_pair::pair::Pair;
use futures_util::TryStreamExt;
use tokio::time::{Instant, sleep};
use tracing::debug;

use crate::context::TaskContext;
use crate::record::store;

/// Minimum time between two writes of the record.
const INTERVAL: Duration = Duration::from_secs(3);
/// The pause between two looks at whether the session has begun to watch.
const START_POLL: Duration = Duration::from_millis(100);
/// The pause after a failed attempt is this multiple of its time, within the limits.
const RETRY_FACTOR: u32 = 50;
const RETRY_DELAY_MAX: Duration = Duration::from_secs(3_600);

/// The leased keys of one session. Clones share their state.
#[derive(Clone)]
pub(super) struct LeasedKeyTracker {
    scope: Arc<Scope>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    keys: BTreeMap<Bytes, Origin>,
    /// The revision up to which the watch has no gap. `None` until it is opened.
    watched: Option<Revision>,
    needs_listing: bool,
    /// Some keys are missing because of [`LEASED_KEYS_MAX`].
    is_truncated: bool,
}

/// The source that last showed a key with a lease.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Listing,
    Watch,
}

impl LeasedKeyTracker {
    pub(super) fn new(scope: Arc<Scope>) -> Self {
        LeasedKeyTracker { scope, state: Arc::default() }
    }

    /// Notes a new watch of the primary. The keys are listed if it does not continue an earlier one.
    pub(super) fn on_watch(&self, from: Revision) {
        let mut state = lock(&self.state);
        state.needs_listing |= state.watched.is_none_or(|watched| from > watched + 1);
        state.watched = Some(from - 1);
    }

    /// Applies a message of the primary's watch.
    pub(super) fn on_message(&self, message: &WatchMessage) {
        let mut state = lock(&self.state);
        let events = match message {
            WatchMessage::Progress { revision } => return state.watched = state.watched.max(Some(*revision)),
            WatchMessage::Events { events, .. } => events,
        };
        for event in events {
            match event {
                Event::Put(kv) if self.scope.is_leased_plain_key(kv) => state.insert(&kv.key, Origin::Watch),
                _ => drop(state.keys.remove(event.key())),
            }
        }
        state.watched = state.watched.max(events.last().map(Event::revision));
    }

    /// Keeps the record up to date until it is dropped. Returns at once if the scope has no plain keys.
    pub(super) async fn record(self, TaskContext { pair, fence, .. }: TaskContext) {
        if self.scope.plain_prefixes().next().is_none() {
            return;
        }
        while lock(&self.state).watched.is_none() {
            sleep(START_POLL).await;
        }
        let mut recorded = LeasedKeys::default();
        loop {
            let began = Instant::now();
            if lock(&self.state).begin_listing()
                && let Err(error) = self.list(&pair).await
            {
                debug!(%error, "cannot list the primary's leased keys");
                lock(&self.state).needs_listing = true;
                sleep((RETRY_FACTOR * began.elapsed()).clamp(INTERVAL, RETRY_DELAY_MAX)).await;
                continue;
            }
            let found = LeasedKeys::of(lock(&self.state).keys.keys());
            // The last keys stay when their leases expire. An application that has lost its etcd may still act as their
            // holder.
            if !found.is_empty() && found != recorded {
                match store(&pair.standby, &fence, &pair.keys.leased_keys, Some(found.encode())).await {
                    Ok(_) => recorded = found,
                    Err(error) => debug!(%error, "cannot record the primary's leased keys"),
                }
            }
            sleep(INTERVAL).await;
        }
    }

    /// Adds the keys that got their lease before the watch began.
    async fn list(&self, pair: &Pair) -> Result<(), Error> {
        let listed = leased_keys(&pair.primary, &self.scope, self.scope.plain_ranges()).await?;
        lock(&self.state).is_truncated |= listed.len() >= LEASED_KEYS_MAX;
        listed.iter().for_each(|key| lock(&self.state).insert(key, Origin::Listing));
        // The watch may have shown the end of a key before the key was added, so read each one again.
        let mut current = pair.primary.get_many(listed.clone(), 0);
        for key in &listed {
            let is_leased = current.try_next().await?.flatten().is_some_and(|kv| self.scope.is_leased_plain_key(&kv));
            let mut state = lock(&self.state);
            if !is_leased && state.keys.get(key) == Some(&Origin::Listing) {
                state.keys.remove(key);
            }
        }
        Ok(())
    }
}

impl State {
    fn insert(&mut self, key: &[u8], origin: Origin) {
        if let Some(known) = self.keys.get_mut(key) {
            *known = origin;
        } else if self.keys.len() < LEASED_KEYS_MAX {
            // Copy the key, because it is a slice of a whole response.
            self.keys.insert(Bytes::copy_from_slice(key), origin);
        } else {
            self.is_truncated = true;
        }
    }

    /// Forgets the keys if a listing is due, and returns whether it is.
    fn begin_listing(&mut self) -> bool {
        let is_due = self.needs_listing || (self.is_truncated && self.keys.len() < LEASED_KEYS_MAX / 2);
        if is_due {
            *self = State { watched: self.watched, ..State::default() };
        }
        is_due
    }
}
