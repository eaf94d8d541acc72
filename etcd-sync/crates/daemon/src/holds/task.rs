//! The task that renews the holds, and reacts at once to a new Lease on the primary or a damaged hold.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use common_etcd::{Watch, WatchMessage};
use common_runtime::retry;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::holds::{HoldFault, is_hold};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::guards::holds::{GuardError, Keeper, Pass};
use etcd_sync_pair::pair::Pair;
use tokio::sync::watch::{Receiver, Sender, channel};
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, warn};

use super::fault;
use super::primary::{self, Leases};
use crate::health::Health;
use crate::quota::QuotaGuard;

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Minimum time between two passes. Some programs take their Lease back from any other holder.
const PASS_INTERVAL_MIN: Duration = Duration::from_millis(200);
/// A session has contact with the primary every second.
const CONTACT_AGE_MAX: Duration = Duration::from_secs(2);

pub(super) struct HoldTask {
    pub keeper: Keeper,
    pub pair: Pair,
    pub fence: Fence,
    pub scope: Arc<Scope>,
    pub keyring: Arc<Keyring>,
    pub health: Arc<Health>,
    pub quota: QuotaGuard,
}

impl HoldTask {
    /// Like [`HoldTask::run`], if the record shows a standby that may have holds.
    pub(super) async fn resume(self) {
        let Pair { standby, keys, .. } = &self.pair;
        let found = loop {
            match standby.get_all([keys.role.clone(), keys.checkpoint.clone()]).await {
                Ok(reply) => break reply.gets,
                Err(error) => debug!(%error, "cannot read whether the pair has holds"),
            }
            sleep(retry::jitter(RETRY_DELAY)).await;
        };
        let [role, checkpoint] = [0, 1].map(|index| found[index].as_ref());
        let source = match Checkpoint::read(checkpoint).get() {
            Ok(None) => return,
            Ok(Some(checkpoint)) if checkpoint.mode.is_acting() => return self.health.set_holds(Some(0)),
            Ok(Some(checkpoint)) => checkpoint.mode.is_passive().then_some(checkpoint.primary),
            // The mode is not known, so the holds that are in place must not expire.
            Err(_) => None,
        };
        if Role::of_key(role) == Role::Standby {
            self.run(source).await;
        }
    }

    /// Keeps the holds until the cluster is promoted. New Leases are held if the primary has the ID `cluster`.
    pub(super) async fn run(mut self, cluster: Option<ClusterId>) {
        let (sender, receiver) = channel(None);
        let source = self.pair.primary.clone();
        let scope = Arc::clone(&self.scope);
        let follow = async {
            match &cluster {
                Some(cluster) => primary::follow(&source, *cluster, &scope, &sender).await,
                None => pending().await,
            }
        };
        let (fault_sender, last_fault) = channel(None);
        let health = Arc::clone(&self.health);
        let current_fault = || {
            // While the primary answers but its Leases cannot be read, a new controller gets no hold.
            let is_blind = cluster.is_some() && sender.borrow().is_none() && health.contact_age() < CONTACT_AGE_MAX;
            if is_blind { Some(HoldFault::Failing) } else { *last_fault.borrow() }
        };
        let standby = self.pair.standby.clone();
        let fence = self.fence.clone();
        tokio::select! {
            never = follow => match never {},
            never = fault::publish(&standby, &fence, current_fault) => match never {},
            () = self.keep(receiver, fault_sender) => self.health.set_holds(None),
        }
    }

    /// `fault` gets the result of each pass.
    async fn keep(&mut self, mut leases: Receiver<Leases>, fault: Sender<Option<HoldFault>>) {
        let mut watch = None;
        let mut logged = None;
        loop {
            if self.quota.is_exhausted() {
                self.health.set_holds(None);
                sleep(RETRY_DELAY).await;
                continue;
            }
            self.keeper.allow_renewals(!self.quota.is_full());
            let began = Instant::now();
            let wanted = leases.borrow_and_update().clone();
            let snapshot = self.health.snapshot();
            let is_streaming = snapshot.phase == Some(Phase::Streaming) && snapshot.paused.is_none();
            let pass = match self.keeper.reconcile(wanted.as_ref(), is_streaming).await {
                Ok(pass) => pass,
                Err(GuardError::Fenced) => return,
                Err(error) => {
                    self.health.set_holds(None);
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
            self.health.set_holds(Some(pass.holds.len() as u64));
            let has_holds = !pass.holds.is_empty();
            if !has_holds {
                watch = None;
            } else if watch.is_none() {
                // Without a watch, the next renewal restores a damaged hold.
                let opened =
                    self.pair.standby.watch_ranges(&self.scope.lease_ranges(), (pass.revision + 1).get()).await;
                watch = opened.inspect_err(|error| debug!(%error, "cannot watch the holds")).ok();
            }
            tokio::select! {
                Ok(()) = leases.changed() => {}
                () = sleep_until(self.keeper.renewal_due()), if has_holds => {}
                () = await_damage(&mut watch, &pass, &self.keyring) => {}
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
