//! Reads, plans and writes one Subscription whenever it is triggered.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use common_runtime::retry::{Backoff, jitter};
use common_runtime::{clock, lock};
use etcd_sync_fleet_api::StateLog;
use etcd_sync_fleet_api::apps::{Feed, Reference};
use etcd_sync_fleet_core::distribution::names::{PAUSE_ANNOTATION, label_value};
use etcd_sync_fleet_core::distribution::planner::{DelayedRemoval, Input, Plan, Report, Subscription, Timers, plan};
use futures_util::FutureExt;
use tokio::sync::{Notify, Semaphore};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::read::{Reader, SERVICE_IMPORT};
use super::triggers::Trigger;
use super::write;

/// The longest time between two plans, and so the delay until a changed pull Secret is copied.
const RESYNC: Duration = Duration::from_secs(300);
/// The initial and maximum retry backoff.
const RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));
/// The shortest pause between two plans.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// The handle of one Subscription's task.
#[derive(Default)]
pub struct Worker {
    changed: Notify,
    feeds: Mutex<Vec<Feed>>,
    reads_peers: AtomicBool,
}

/// The uninstall delays and timers that still run after the last plan, and the time at which to plan again.
#[derive(Default)]
struct Delays {
    waits: BTreeMap<String, DelayedRemoval>,
    timers: Timers,
    due_ms: Option<i64>,
}

enum Outcome {
    Healthy,
    Retry,
    /// Neither the Subscription nor any of its objects exists.
    Gone,
}

impl Worker {
    pub fn wake(&self) {
        self.changed.notify_one();
    }

    /// Whether a trigger for several Subscriptions includes this one.
    pub fn is_affected(&self, trigger: &Trigger) -> bool {
        match trigger {
            Trigger::Feed(name) => lock(&self.feeds).iter().any(|feed| label_value(&feed.name) == *name),
            Trigger::Services => lock(&self.feeds).iter().any(|feed| feed.kind == SERVICE_IMPORT),
            Trigger::Peers => self.reads_peers.load(Ordering::Relaxed),
            Trigger::All | Trigger::Subscription(_) => true,
        }
    }

    /// Runs until nothing is left of the Subscription, and returns its name.
    pub async fn run(self: Arc<Self>, name: Reference, reader: &Reader<'_>, slots: &Semaphore) -> Reference {
        let mut log = StateLog::default();
        let mut backoff = Backoff::exponential(RETRY.0, RETRY.1);
        let mut delays = Delays::default();
        loop {
            let slot = slots.acquire().await;
            let started = Instant::now();
            self.take_trigger();
            let outcome = self.reconcile(&name, reader, &mut delays).await;
            drop(slot);
            let pause =
                match log.record(outcome.map_err(|error| format!("cannot plan the Subscription {name}: {error}"))) {
                    Some(Outcome::Gone) if self.take_trigger() => Duration::ZERO,
                    Some(Outcome::Gone) => return name,
                    Some(Outcome::Healthy) => {
                        backoff.reset();
                        jitter(RESYNC)
                    }
                    Some(Outcome::Retry) | None => backoff.next_pause(),
                };
            // This bounds the load from a child that keeps changing its status.
            sleep(started.elapsed().max(MIN_PAUSE)).await;
            let due = delays.due_ms.take().map(|due| Duration::from_millis((due - now_ms()).max(0) as u64));
            let _ = timeout(due.map_or(pause, |due| due.min(pause)), self.changed.notified()).await;
        }
    }

    async fn reconcile(&self, name: &Reference, reader: &Reader<'_>, delays: &mut Delays) -> Result<Outcome> {
        let started_ms = now_ms();
        let subscription = reader.subscription(name).await?;
        let spec = subscription.as_ref().and_then(|subscription| subscription.spec.as_ref());
        // The feeds are recorded before they are read, so that no change is missed.
        *lock(&self.feeds) = spec.map(|spec| spec.feeds.clone()).unwrap_or_default();
        let plan = match self.read_and_plan(reader, name, subscription.clone(), started_ms, delays).await {
            Ok(Some(plan)) => plan,
            Ok(None) => return Ok(Outcome::Gone),
            Err(error) => {
                if let Some(subscription) = &subscription {
                    let plan = Plan {
                        report: Report::unplanned(subscription, &error.to_string(), started_ms),
                        ..Plan::default()
                    };
                    write::execute(reader.parent, plan, Some(subscription)).await?;
                }
                return Err(error);
            }
        };
        let is_healthy = write::execute(reader.parent, plan, subscription.as_ref()).await?;
        Ok(if is_healthy { Outcome::Healthy } else { Outcome::Retry })
    }

    async fn read_and_plan(
        &self,
        reader: &Reader<'_>,
        name: &Reference,
        subscription: Option<Subscription>,
        now_ms: i64,
        delays: &mut Delays,
    ) -> Result<Option<Plan>> {
        let (clusters, _) = reader.clusters().await?;
        let waits = delays.waits.clone();
        let timers = delays.timers.clone();
        let mut input = Input { now_ms, waits, timers, ..reader.input(name, subscription).await? };
        if input.subscription.is_none() && input.installed.is_empty() && input.record.is_none() {
            return Ok(None);
        }
        self.reads_peers.store(false, Ordering::Relaxed);
        let mut planned;
        loop {
            // Rendering for many clusters must not delay the renewal of the Lease.
            (planned, input) = spawn_blocking(move || (plan(&input), input)).await?;
            if planned.missing_input.is_empty() {
                break;
            }
            self.reads_peers.fetch_or(planned.missing_input.peers, Ordering::Relaxed);
            reader.complete(&mut input, planned.missing_input).await?;
        }
        // The reads are not a consistent snapshot, so drop writes whose cluster or Subscription changed meanwhile.
        // Otherwise an old selector with new labels could uninstall from a cluster that always matched. The change
        // triggers another plan.
        if input.subscription.is_some() {
            planned.clusters.retain(|namespace, _| clusters.get(namespace) == input.clusters.get(namespace));
        }
        let has_writes = !planned.clusters.is_empty() || planned.record.is_some();
        if has_writes && version(reader.subscription(name).await?) != version(input.subscription) {
            planned.clusters = BTreeMap::new();
            planned.record = None;
        }
        *delays = Delays { waits: take(&mut planned.waits), timers: take(&mut planned.timers), due_ms: planned.due_ms };
        Ok(Some(planned))
    }

    /// Clears the pending trigger, and returns whether there was one.
    fn take_trigger(&self) -> bool {
        self.changed.notified().now_or_never().is_some()
    }
}

fn now_ms() -> i64 {
    clock::now_ms().signed()
}

/// The UID, the generation, which a deletion also increases, and the pause of a rollout.
fn version(subscription: Option<Subscription>) -> Option<(String, i64, Option<String>)> {
    let mut metadata = subscription?.metadata;
    Some((metadata.uid, metadata.generation, metadata.annotations.remove(PAUSE_ANNOTATION)))
}
