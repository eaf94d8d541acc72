//! Sets the holds of a standby, and keeps them in place.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::holds::{
    self, Change, HOLDS_MAX, IDLE_RENEWAL_INTERVAL_MS, Planner, Renewal, Selection, Slots, Source, name, select,
};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::{Scope, content};
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use super::{GuardError, Holds, RENEWAL_INTERVAL, Stored, TRIES, commit_changes, leases, readers};
use crate::cluster::api_servers;
use crate::cluster::read::get_objects;

/// The pause between two passes while leaders step down.
const STEP_DOWN_POLL: Duration = Duration::from_millis(500);
const IDLE_RENEWAL_INTERVAL: Duration = Duration::from_millis(IDLE_RENEWAL_INTERVAL_MS);

/// Brings the standby's holds in line with the primary's Leases. Several processes may do so at once.
pub struct Keeper {
    standby: Etcd,
    keys: StateKeys,
    scope: Scope,
    encryption: Encryption,
    /// The conditions of every write.
    fence: Vec<Compare>,
    planner: Planner,
    began: Instant,
    renewal_due: Instant,
    /// When the renewal next includes the holds that no controller reads.
    idle_renewal_due: Instant,
    may_renew: bool,
    /// The number of Leases beyond the limit at the last pass, so that it is logged only when it changes.
    beyond_limit: usize,
}

/// The Leases that get a hold. Each variant has the client of the primary.
#[derive(Clone, Copy)]
pub enum HeldLeases<'a> {
    OfPrimary(&'a Etcd),
    /// A former primary's own Leases are held too, because the new one's controllers may not have created theirs yet.
    OfBoth(&'a Etcd),
}

/// The state after one pass.
#[derive(Debug)]
pub struct Pass {
    /// The keys of the holds.
    pub holds: BTreeSet<Bytes>,
    /// The standby's revision at which they were read.
    pub revision: StandbyRevision,
    /// The longest time for which a former leader may still act.
    step_down: Option<Duration>,
}

impl Keeper {
    pub(in crate::guards) fn new(holds: Holds<'_>, scope: &Scope, fence: &[Compare]) -> Self {
        let now = Instant::now();
        Keeper {
            standby: holds.etcd.clone(),
            keys: holds.keys.clone(),
            scope: scope.clone(),
            encryption: holds.encryption.clone(),
            fence: fence.to_vec(),
            planner: Planner::default(),
            began: now,
            renewal_due: now,
            idle_renewal_due: now,
            may_renew: true,
            beyond_limit: 0,
        }
    }

    /// The time of the next renewal.
    pub fn renewal_due(&self) -> Instant {
        self.renewal_due
    }

    /// Whether some of the primary's Leases had no room for a hold, when they were last known.
    pub fn is_over_limit(&self) -> bool {
        self.beyond_limit > 0
    }

    /// Stops or resumes the renewals. They are the bulk of the writes, and only older clients need them.
    pub fn allow_renewals(&mut self, may_renew: bool) {
        self.may_renew = may_renew;
    }

    async fn leases_of_both(&self, primary: &Etcd) -> Result<BTreeSet<Bytes>, Error> {
        let scope = &self.scope;
        let ((mut wanted, _), (own, _)) = tokio::try_join!(leases(primary, scope), leases(&self.standby, scope))?;
        let with_namespace = |key: Bytes| Some((content::namespace_key(scope, &key)?, key));
        let (namespaces, own): (Vec<Bytes>, Vec<Bytes>) = own.into_iter().filter_map(with_namespace).unzip();
        // A controller in a namespace that the primary lacks belongs to this cluster.
        let is_shared = primary.exist(namespaces).await?;
        wanted.extend(own.into_iter().zip(is_shared).filter_map(|(key, is_shared)| is_shared.then_some(key)));
        Ok(wanted)
    }

    /// Sets the holds, and returns once the controllers that led must have stepped down.
    pub async fn hold_controllers(&mut self, held: HeldLeases<'_>) -> Result<(), GuardError> {
        let wanted = &match held {
            HeldLeases::OfPrimary(primary) => leases(primary, &self.scope).await?.0,
            HeldLeases::OfBoth(primary) => self.leases_of_both(primary).await?,
        };
        let mut pass = self.reconcile(Some(wanted), false).await?;
        let Some(wait) = pass.step_down else { return Ok(()) };
        // Without an API server, no controller sees its objects disappear.
        if !api_servers::is_running(&self.standby, &self.scope, &self.encryption, 0).await? {
            return Ok(());
        }
        info!(seconds = wait.as_secs(), "waiting for the controllers that led on the standby to step down");
        // The end is fixed, so that a program that takes its Lease back again and again cannot block replication.
        // The planner's timers start with the next pass, so allow for two pauses.
        let end = Instant::now() + wait + 2 * STEP_DOWN_POLL;
        while pass.step_down.is_some() && Instant::now() < end {
            sleep(STEP_DOWN_POLL).await;
            pass = self.reconcile(Some(wanted), false).await?;
        }
        Ok(())
    }

    /// Sets, restores and releases holds, and renews them if that is due. Without the keys of the primary's Leases,
    /// the recorded holds stay. See [`Source::is_streaming`].
    pub async fn reconcile(
        &mut self,
        wanted: Option<&BTreeSet<Bytes>>,
        is_streaming: bool,
    ) -> Result<Pass, GuardError> {
        for _ in 0..TRIES {
            match self.try_reconcile(wanted, is_streaming).await {
                Ok(Some(pass)) => return Ok(pass),
                Ok(None) | Err(GuardError::Etcd(Error::Compacted { .. })) => {}
                Err(error) => return Err(error),
            }
        }
        Err(GuardError::Contended)
    }

    /// Returns `None` after a conflict with another client's write.
    async fn try_reconcile(
        &mut self,
        wanted: Option<&BTreeSet<Bytes>>,
        is_streaming: bool,
    ) -> Result<Option<Pass>, GuardError> {
        let store = Holds { etcd: &self.standby, keys: &self.keys, encryption: &self.encryption };
        let mut stored = store.read_records().await?;
        let without_namespace = &self.without_namespace(&stored).await?;
        let source = wanted.map(|leases| Source { leases, is_streaming, without_namespace });
        let selection = select(&self.scope, &stored.slots, source, now_ms());
        for key in selection.holds.keys() {
            stored.slots.entry(key.clone()).or_default();
        }
        store.read_leases(&mut stored).await?;
        let sample = store.sample(&self.scope, &stored).await?;
        let renewal = store.renewal(sample.as_ref());

        let monotonic_ms = self.began.elapsed().as_millis() as u64;
        let changes = self.planner.reconcile(&self.keys, &stored.slots, &selection, renewal, monotonic_ms)?;
        if !commit_changes(&self.standby, &self.fence, &changes).await? {
            return Ok(None);
        }
        log_changes(&changes, &stored.slots, &selection);
        if wanted.is_some() && std::mem::replace(&mut self.beyond_limit, selection.beyond_limit) != self.beyond_limit {
            log_limit(self.beyond_limit);
        }
        let began = Instant::now();
        if began >= self.renewal_due {
            if self.renew(&stored.slots, &selection, renewal, began >= self.idle_renewal_due).await? {
                self.idle_renewal_due = began + IDLE_RENEWAL_INTERVAL;
            }
            self.renewal_due = began + RENEWAL_INTERVAL;
        }
        let step_down = self.planner.longest_step_down().map(Duration::from_secs);
        Ok(Some(Pass {
            holds: selection.holds.into_keys().collect(),
            revision: StandbyRevision(stored.revision),
            step_down,
        }))
    }

    /// Renews the holds that a controller may read, or with `includes_idle` all holds. Returns whether it renewed all.
    async fn renew(
        &self,
        slots: &Slots,
        selection: &Selection,
        renewal: Renewal<'_>,
        includes_idle: bool,
    ) -> Result<bool, GuardError> {
        // Without an API server, no controller can take a hold, and nobody compacts the history of the renewals.
        let is_needed = self.may_renew
            && !selection.holds.is_empty()
            && api_servers::is_running(&self.standby, &self.scope, &self.encryption, 0).await?;
        if !is_needed {
            return Ok(false);
        }
        let store = Holds { etcd: &self.standby, keys: &self.keys, encryption: &self.encryption };
        let idle = if includes_idle { BTreeSet::new() } else { readers::unread(store, &self.scope, selection).await? };
        let due = slots.iter().filter(|(key, _)| selection.holds.contains_key(*key) && !idle.contains(*key));
        let renewals = due.filter_map(|(key, slot)| holds::renew(key, slot, renewal).transpose());
        let is_complete = commit_changes(&self.standby, &self.fence, &renewals.collect::<Result<Vec<_>, _>>()?).await?;
        if !is_complete {
            // Another process may have renewed them. If not, the next pass does.
            debug!("a renewal of holds has conflicted with another write");
        }
        Ok(is_complete && includes_idle)
    }

    /// See [`Source::without_namespace`]. Only holds whose Lease is gone from the primary are examined.
    async fn without_namespace(&self, stored: &Stored) -> Result<BTreeSet<Bytes>, Error> {
        let absent =
            stored.slots.iter().filter(|(_, slot)| slot.record.is_some_and(|one| one.absent_since_ms.is_some()));
        let namespace_of = |key: &Bytes| content::namespace_key(&self.scope, key);
        let namespaces: BTreeSet<Bytes> = absent.clone().filter_map(|(key, _)| namespace_of(key)).collect();
        let mut found = get_objects(&self.standby, &self.encryption, namespaces.into_iter().collect()).await?;
        found.retain(|stored| content::header(&self.encryption.keyring, stored).is_none_or(|header| !header.deleting));
        let active: BTreeSet<Bytes> = found.into_iter().map(|namespace| namespace.key).collect();
        let is_gone = |key: &&Bytes| namespace_of(key).is_some_and(|namespace| !active.contains(&namespace));
        Ok(absent.map(|(key, _)| key).filter(is_gone).cloned().collect())
    }
}

fn log_changes(changes: &[Change], slots: &Slots, selection: &Selection) {
    let mut set = Vec::new();
    let mut restored = Vec::new();
    let mut released = Vec::new();
    for Change { key, .. } in changes {
        let slot = &slots[key];
        if !selection.holds.contains_key(key) {
            released.push(key);
        } else if slot.record.is_none() {
            set.push(key);
        } else if !slot.is_hold(None) {
            restored.push(key);
        }
    }
    if let Some(first) = set.first() {
        info!(holds = set.len(), first = name(first), "holding controllers on the standby");
    }
    if let Some(first) = restored.first() {
        warn!(holds = restored.len(), first = name(first), "restored holds that another client had deleted or taken");
    }
    if let Some(first) = released.first() {
        info!(
            holds = released.len(),
            first = name(first),
            "released holds, because their Leases are gone from the primary or the settings exempt them"
        );
    }
}

fn log_limit(leases: usize) {
    if leases > 0 {
        warn!(
            leases,
            "some Leases are not held, because the limit is {HOLDS_MAX}. Delete unused Leases on the primary, or name \
             those that are no elections with --run-controller"
        );
    }
}
