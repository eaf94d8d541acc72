//! The loop that renews the holds, and reacts at once to a new Lease on the primary or a damaged hold.

use std::future::pending;
use std::time::Duration;

use common_etcd::{Watch, WatchMessage};
use common_runtime::retry;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::link::holds::{HoldFault, is_hold};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_pair::guards::GuardError;
use etcd_sync_pair::guards::holds::{Keeper, Pass};
use tokio::sync::watch::{Receiver, Sender, channel};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, warn};

use crate::context::TaskContext;
use crate::guards::fault;
use crate::guards::primary::{self, Leases};

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Minimum time between two passes. Some programs take their Lease back from any other holder.
const PASS_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// A session has contact with the primary every second.
const CONTACT_AGE_MAX: Duration = Duration::from_secs(2);

pub(super) struct HoldLoop<'a> {
    pub keeper: Keeper,
    pub task: &'a TaskContext,
}

impl HoldLoop<'_> {
    /// Keeps the holds until the cluster is promoted. New Leases are held if the primary has the ID `cluster`.
    pub(super) async fn run(mut self, cluster: Option<ClusterId>) {
        let (sender, receiver) = channel(None);
        let TaskContext { pair, scope, health, fence, .. } = self.task;
        let follow = async {
            match &cluster {
                Some(cluster) => primary::follow(&pair.primary, *cluster, scope, &sender).await,
                None => pending().await,
            }
        };
        let (fault_sender, last_fault) = channel(None);
        let current_fault = || {
            // While the primary answers but its Leases cannot be read, a new controller gets no hold.
            let is_blind = cluster.is_some() && sender.borrow().is_none() && health.contact_age() < CONTACT_AGE_MAX;
            if is_blind { Some(HoldFault::Failing) } else { *last_fault.borrow() }
        };
        tokio::select! {
            never = follow => match never {},
            never = fault::publish(&pair.standby, fence, current_fault) => match never {},
            () = self.keep(receiver, fault_sender) => health.set(|state| state.holds = None),
        }
    }

    /// `fault` gets the result of each pass.
    async fn keep(&mut self, mut leases: Receiver<Leases>, fault: Sender<Option<HoldFault>>) {
        let mut watch = None;
        let mut logged = None;
        loop {
            if self.task.quota.is_exhausted() {
                self.task.health.set(|state| state.holds = None);
                sleep(RETRY_DELAY).await;
                continue;
            }
            self.keeper.allow_renewals(!self.task.quota.is_full());
            let began = Instant::now();
            let wanted = leases.borrow_and_update().clone();
            let is_streaming = self.task.health.read(|state| state.is_streaming());
            let pass = match self.keeper.reconcile(wanted.as_ref(), is_streaming).await {
                Ok(pass) => pass,
                Err(GuardError::Fenced) => return,
                Err(error) => {
                    self.task.health.set(|state| state.holds = None);
                    fault.send_replace(Some(HoldFault::Failing));
                    if logged.replace(error.to_string()) != logged {
                        warn!(%error, "cannot keep the standby's controllers held; retrying");
                    }
                    sleep(retry::jitter(RETRY_DELAY)).await;
                    continue;
                }
            };
            logged = None;
            fault.send_replace(self.keeper.is_over_limit().then_some(HoldFault::TooMany));
            self.task.health.set(|state| state.holds = Some(pass.holds.len() as u64));
            let has_holds = !pass.holds.is_empty();
            if !has_holds {
                watch = None;
            } else if watch.is_none() {
                // Without a watch, the next renewal restores a damaged hold.
                let opened = self
                    .task
                    .pair
                    .standby
                    .watch_ranges(&self.task.scope.lease_ranges(), (pass.revision + 1).get())
                    .await;
                watch = opened.inspect_err(|error| debug!(%error, "cannot watch the holds")).ok();
            }
            tokio::select! {
                Ok(()) = leases.changed() => {}
                () = sleep_until(self.keeper.renewal_due()), if has_holds => {}
                () = await_damage(&mut watch, &pass, &self.task.encryption.keyring) => {}
            }
            sleep_until(began + PASS_INTERVAL_MIN).await;
        }
    }
}

/// Returns when another client has deleted or taken a hold. Closes a watch that has failed, and then never returns.
async fn await_damage(watch: &mut Option<Watch>, pass: &Pass, keyring: &Keyring) {
    let is_damage = |event: &Event| {
        let is_intact = matches!(event, Event::Put(lease) if is_hold(keyring, lease));
        pass.holds.contains(event.key()) && !is_intact
    };
    loop {
        match crate::watch::next(watch).await {
            Ok(WatchMessage::Events { events, .. }) if events.iter().any(is_damage) => return,
            Ok(_) => {}
            Err(_) => *watch = None,
        }
    }
}
