//! Prepares and runs one session of a leader.

use std::sync::Arc;

use common_etcd::Error;
use common_etcd::election::Leadership;
use common_runtime::Shutdown;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::addresses::PrimaryAddresses;
use etcd_sync_core::link::fence::{Fence, is_standby, other_role};
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::link::paused::Pause;
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::link::state::Phase;
use etcd_sync_pair::api_server::standby_served_versions;
use etcd_sync_pair::cluster::workload_clusters;
use etcd_sync_pair::copy::overwrites;
use etcd_sync_pair::copy::replacements::{ReplacementSearch, Replacements};
use etcd_sync_pair::copy::skew::SkewReader;
use etcd_sync_pair::copy::start::gather;
use etcd_sync_pair::migrate::{self, RoleError};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::site_names;
use etcd_sync_session::{Ended, Overwrites, Session, SessionRefusal, Start, decide_start};
use etcd_sync_undo_log::LogKeys;
use futures_util::TryFutureExt;
use futures_util::future::try_join;
use tokio::task::JoinSet;
use tracing::info;

use super::condition::ConditionKey;
use super::context::TaskContext;
use super::default_objects::DefaultObjectTracker;
use super::drive::{Driver, SessionOutcome};
use super::guards::failure;
use super::leased_keys::LeasedKeyTracker;
use super::probes::treats_kubernetes_as_plain_keys;
use super::time::clocks;
use super::{Daemon, RETRY_FIRST, direction, role, stored_elsewhere, unready_workloads};

impl Daemon {
    /// Runs a session. Returns its outcome and the phase that it reached.
    pub(super) async fn session(
        &mut self,
        leadership: &Leadership,
        fence: &Fence,
        force_copy: bool,
        repair: &mut JoinSet<()>,
    ) -> (SessionOutcome, Option<Phase>) {
        let session = match self.begin(leadership, fence, force_copy).await {
            Ok(begun) => begun,
            // Comparing the clusters can take as long as a copy, so use a copy's retry interval.
            Err(
                outcome @ SessionOutcome::Ended(Ended::Refused(
                    SessionRefusal::Overwrites { .. }
                    | SessionRefusal::EditedAfterApproval
                    | SessionRefusal::LeasedKeys { .. }
                    | SessionRefusal::Orphans { .. }
                    | SessionRefusal::Undecided { .. }
                    | SessionRefusal::Readers(_),
                )),
            ) => {
                return (outcome, Some(Phase::FirstSync));
            }
            Err(outcome) => return (outcome, None),
        };
        repair.shutdown().await;
        // The session has its own index now.
        self.carry_over.waiting = Arc::default();
        self.health.begin_session();
        let leased_keys = LeasedKeyTracker::new(Arc::clone(&self.scope));
        let default_objects = DefaultObjectTracker::new(Arc::clone(&self.scope));
        let driver = Driver {
            pair: &self.pair(),
            leadership,
            health: &self.health,
            skew: &self.skew_reader(),
            api_servers: &self.api_servers,
            encryption_config: self.config.encryption_config.as_deref(),
            condition: ConditionKey { standby: &self.standby, fence, holder: &self.run.holder },
            notes: &self.notes,
            quota: &self.quota,
            undo_feed: self.session.undo_log.then_some(&self.undo_feed),
            leased_keys: &leased_keys,
            default_objects: &default_objects,
        };
        let context = self.task_context(fence);
        let read_back = TaskContext { scope: Arc::new(session.scope().clone()), ..context.clone() };
        // These tasks stop with the session.
        let mut tasks = JoinSet::new();
        tasks.spawn(read_back.read_back(self.api_servers.clone(), session.checkpoint().phase != Phase::Streaming));
        tasks.spawn(leased_keys.clone().record(context.clone()));
        tasks.spawn(default_objects.clone().record(context.clone()));
        tasks.spawn(stored_elsewhere::record(context.clone()));
        // This recorder reads all workloads from the primary, and the next leader does so again.
        if !self.run.is_embedded {
            tasks.spawn(unready_workloads::record(context));
        }
        let (outcome, phase, carried, inherited) = driver.run(session, &mut self.stop).await;
        self.carry_over = carried;
        if inherited.is_some() {
            // Do not wait for the next session to fail, because that takes long if the primary is silent.
            repair.spawn(self.task_context(fence).repair(inherited, 2 * RETRY_FIRST));
        }
        (outcome, Some(phase))
    }

    /// Reads both clusters, and starts a session if their state allows it.
    async fn begin(
        &mut self,
        leadership: &Leadership,
        fence: &Fence,
        force_copy: bool,
    ) -> Result<Session, SessionOutcome> {
        // A client pins the first cluster ID that it sees. Use a new one, because the primary may have been rebuilt at
        // the same address.
        let primary = self.primary.renewed()?;
        self.primary = primary.clone();
        self.renew_encryption()
            .map_err(|error| SessionOutcome::Paused(PauseReason::EncryptionConfig, error.to_string()))?;
        self.renew_guard_keys(fence);
        migrate::prepare_session(&self.standby, fence, &self.scope).await.map_err(|error| match error {
            RoleError::Etcd(error) => SessionOutcome::Failed(error),
            error => SessionOutcome::Paused(PauseReason::RoleConflict, error.to_string()),
        })?;
        // Check the role first, so that a promotion is detected even if the primary is down.
        let get = |key| self.standby.get(key);
        let head_key = LogKeys::new(&self.keys).head;
        let (role, served, election, undo_head) =
            tokio::join!(get(&self.keys.role), get(&self.keys.served), get(&fence.leader_key), get(&head_key));
        match (role, served) {
            (Ok((Some(role), _)), _) => {
                if let Some(found) = other_role(Some(&role.value)) {
                    return Err(SessionRefusal::Promoted { found }.into());
                }
            }
            (_, Ok((Some(mark), _))) => {
                return Err(SessionRefusal::ServedUsers { key: printable(&mark.key) }.into());
            }
            (_, Err(error)) => return Err(SessionOutcome::Failed(error)),
            _ => {}
        }
        // Check the election key here. A promotion deletes the key but not its lease, so an idle session would never
        // notice that the leadership is lost.
        if matches!(election, Ok((None, _))) {
            return Err(SessionOutcome::LeadershipLost);
        }
        if let Some((reason, why)) = self.quota.poll(&self.standby).await {
            return Err(SessionOutcome::Paused(reason, why));
        }
        let mut stop = self.stop.clone();
        let sides = Sides { primary: &primary, standby: &self.standby };
        let backlog_min = self.session.backlog_min;
        let settings = (&*self.scope, &self.encryption);
        let facts = gather(sides, settings, fence.clone(), force_copy, &self.carry_over, backlog_min, clocks());
        // A new link begins with a copy, so run its preflight concurrently to save round trips.
        let early_preflight = async {
            let is_new = self.standby.get(&self.keys.checkpoint).await?.0.is_none();
            Ok::<_, Error>(if is_new { self.observe_for_preflight(true).await.ok() } else { None })
        };
        let (mut start, read) =
            while_leading(&mut stop, leadership, Box::pin(try_join(facts, early_preflight))).await?;
        self.carry_over.primary_reading = start.history.primary.reading;
        let first = !start.checkpoint.exists();
        let recorded = start.checkpoint.known();
        let guards = start.guards.clone();
        let pair = self.pair();
        let read_platform = workload_clusters::read_pair(&pair, &self.scope, &self.encryption);
        start.platform = while_leading(&mut stop, leadership, Box::pin(read_platform)).await?;
        if self.config.is_reversed_by_roles() {
            direction::check_reversed(&start)?;
        }
        // Fall back to the last known versions, because an API server is unavailable during its upgrade.
        start.skew.served = self.served_versions.clone();
        if self.session.accept_undecryptable {
            start.skew.paused.0.retain(|_, pause| !matches!(pause, Pause::Unreadable { .. }));
        }
        let renewed = async {
            self.skew_reader().recheck_pauses(&start.skew, standby_served_versions(&self.api_servers).await).await
        };
        start.skew = while_leading(&mut stop, leadership, Box::pin(renewed)).await?;
        self.served_versions = start.skew.served.clone();
        self.primary_cluster = start.primary_cluster;
        start.overwrites = while_leading(&mut stop, leadership, Box::pin(self.count_overwrites(&start))).await?;
        let mut replacements = while_leading(&mut stop, leadership, Box::pin(self.find_replacements(&start))).await?;
        start.carried.collisions.extend(replacements.examined());
        let no_role = start.role.is_none();
        let is_log_stored = undo_head?.0.is_some();
        self.session.range_stream = primary.has_range_stream();
        let session = Session::begin(self.session.clone(), Arc::clone(&self.scope), start)?;
        if let Some(refusal) = replacements.refusal.take() {
            return Err(refusal.into());
        }
        // A resuming session passed the preflight before its copy. Repeat it only if an API server has since begun to
        // use either etcd.
        if session.checkpoint().phase != Phase::Streaming
            || treats_kubernetes_as_plain_keys(&self.pair(), &self.scope).await?
        {
            while_leading(&mut stop, leadership, Box::pin(self.preflight(read, first))).await?;
        }
        let clusters = Sides { primary: &primary, standby: &self.standby };
        let names = site_names::for_leader(&self.site_names, clusters, &self.keys, self.config.primary.endpoints());
        self.site_names = Box::pin(names).await?;
        let addresses = self.primary_addresses();
        let record = role::record_role_and_scope(&primary, &self.standby, fence, &self.scope, &addresses, no_role);
        while_leading(&mut stop, leadership, Box::pin(record)).await?;
        if self.session.undo_log && !is_log_stored {
            self.create_undo_log(fence).await?;
        }
        let saving = async { replacements.prepare(&pair, &is_standby(&self.keys), session.checkpoint()).await };
        while_leading(&mut stop, leadership, Box::pin(saving.map_err(failure))).await?;
        let recorded = recorded.as_ref().map(|checkpoint| &checkpoint.pods);
        let change = self.change_guards(fence, &guards, recorded, session.checkpoint().phase);
        while_leading(&mut stop, leadership, Box::pin(change)).await?;
        Ok(session)
    }

    /// Counts the values that a first sync would replace. This runs before the role key is written, so that a cluster
    /// that was configured as the standby by mistake does not become one.
    async fn count_overwrites(&self, start: &Start) -> Result<Overwrites, Error> {
        if decide_start(start, &self.scope.fingerprint()).is_err() {
            return Ok(Overwrites::default());
        }
        let counted = overwrites::count(&self.pair(), &self.scope, &self.encryption, start).await?;
        let replaced = counted.replaced.keys;
        let installer_objects = counted.installer_objects.keys;
        if replaced + installer_objects > 0 {
            info!(replaced, installer_objects, "counted the standby's values that the first sync would replace");
        }
        Ok(counted)
    }

    /// Finds the standby's own objects that the session will replace.
    async fn find_replacements(&self, start: &Start) -> Result<Replacements, Error> {
        let Ok(mode) = decide_start(start, &self.scope.fingerprint()) else { return Ok(Replacements::default()) };
        let scope = &start.guards.apply(&self.scope);
        let encryption = &self.encryption;
        ReplacementSearch { pair: &self.pair(), scope, encryption, start, is_full: false }.run(&mode).await
    }

    /// The configured addresses, without the members.
    fn primary_addresses(&self) -> PrimaryAddresses {
        PrimaryAddresses {
            api_server: self.api_servers.primary.as_ref().map(|server| server.url.clone()),
            proxy: self.config.primary.proxy().map(|proxy| proxy.url.to_string()),
            primary_name: self.site_names.primary.clone(),
            standby_name: self.site_names.standby.clone(),
            ..PrimaryAddresses::new(self.primary_cluster, self.config.primary.endpoints())
        }
    }

    /// The clients of the last session.
    pub(super) fn pair(&self) -> Pair {
        Pair { primary: self.primary.clone(), standby: self.standby.clone(), keys: self.keys.clone() }
    }

    pub(super) fn task_context(&self, fence: &Fence) -> TaskContext {
        TaskContext {
            pair: self.pair(),
            fence: fence.clone(),
            scope: Arc::clone(&self.scope),
            encryption: self.encryption.clone(),
            health: Arc::clone(&self.health),
            quota: self.quota.clone(),
        }
    }

    fn skew_reader(&self) -> SkewReader {
        let scope = Arc::clone(&self.scope);
        let encryption = self.encryption.clone();
        SkewReader { pair: self.pair(), scope, encryption }
    }
}

/// Runs a step, unless a shutdown is requested or the leadership is lost first.
async fn while_leading<T, E: Into<SessionOutcome>>(
    stop: &mut Shutdown,
    leadership: &Leadership,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, SessionOutcome> {
    tokio::select! {
        () = stop.requested() => Err(SessionOutcome::Stopped),
        () = leadership.lost() => Err(SessionOutcome::LeadershipLost),
        result = step => result.map_err(Into::into),
    }
}
