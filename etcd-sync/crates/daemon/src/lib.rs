//! `etcd-sync run`: wins the leader election, reads the link's state and runs a session. After any uncertain outcome,
//! it starts a new session. Requests, timers, health and metrics belong here. Decisions about what to replicate belong
//! in [`etcd_sync_session`].

mod addresses;
mod advice;
mod approval;
mod brake;
mod condition;
mod contact;
mod context;
mod default_objects;
mod direction;
mod drive;
mod encrypted;
mod error;
mod events;
pub mod flags;
mod guards;
mod health;
mod http;
mod idle;
mod leased_keys;
mod metrics;
mod notes;
mod pause;
mod preflight;
mod probes;
mod progress;
mod quota;
mod read_back;
mod record;
mod repair;
mod retry;
mod role;
mod session;
pub mod settings;
mod silence;
mod stall;
mod stored_elsewhere;
mod term;
mod time;
mod undo_log;
mod unready_workloads;
mod versions;
mod watch;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common_etcd::Etcd;
use common_etcd::election::{Leadership, campaign};
use common_kms::{self, Encryption};
use common_kube::lease::LeaderLease;
use common_runtime::Shutdown;
use common_runtime::retry::Backoff;
use etcd_sync_config::certificates::CertificateFiles;
use etcd_sync_config::{ApiServers, Config};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::format::ELECTION_SUFFIX;
use etcd_sync_core::link::paused::Served;
use etcd_sync_core::link::site_names::SiteNames;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::direction::DirectedConfig;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::{CopyChecks, Prober};
use etcd_sync_pair::situation::Observer;
use etcd_sync_session::batch::BatchLimits;
use etcd_sync_session::{
    BUFFERED_BYTES_MAX, CarryOver, PART_KEYS_MAX, PIPELINE_FROM_MS, RESYNC_BACKLOG_MIN, SessionConfig,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, info, warn};

use self::health::Role;
use self::notes::NoteLimit;
use self::quota::QuotaReserve;
use self::silence::SilenceRecorder;
use crate::flags::{LeaseConfig, RunConfig};

pub use error::RunError;
use health::Health;
pub use repair::repair_keys;
pub use silence::SilenceProbe;

/// Bounds of the exponential back-off after failures.
const RETRY_FIRST: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(5);

/// Time allowed to give up the leadership on shutdown.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(2);

struct Daemon {
    config: Config,
    keys: StateKeys,
    scope: Arc<Scope>,
    session: SessionConfig,
    run: RunConfig,
    /// The primary's client, which each session replaces.
    primary: Etcd,
    /// The names that this replica stores while it leads.
    site_names: SiteNames,
    standby: Etcd,
    api_servers: ApiServers,
    /// The Kubernetes Lease that names the leader.
    lease: Option<LeaderLease>,
    /// The last loaded contents of `--encryption-config`.
    encryption: Encryption,
    /// Warnings of the last preflight, so that each is logged once.
    logged_warnings: BTreeSet<String>,
    health: Arc<Health>,
    stop: Shutdown,
    carry_over: CarryOver,
    /// The primary's cluster id, as the last session found it.
    primary_cluster: ClusterId,
    /// The pause message that this leader last stored in the standby.
    recorded_pause: Option<String>,
    /// The versions that the standby's API server last reported.
    served_versions: Option<Served>,
    notes: NoteLimit,
    quota: QuotaReserve,
    checks: CopyChecks,
    prober: Prober,
    /// When the clusters may next be compared to release the brake.
    brake_check_due: Instant,
    undo_feed: Arc<undo_log::Feed>,
    /// The task that keeps the guards during a term of leadership.
    guard_task: JoinSet<()>,
    guard_task_has_old_keys: bool,
    /// The fence of this replica while it leads.
    term: tokio::sync::watch::Sender<Option<Fence>>,
}

/// Why a term of leadership is over.
enum TermEnd {
    Lost,
    Stopped,
}

/// Synchronizes until SIGTERM or SIGINT.
pub async fn run(config: Config, run: RunConfig, checks: CopyChecks, probe: impl SilenceProbe) -> Result<(), RunError> {
    common_runtime::logging::log_build();
    let stop = Shutdown::on_signals().map_err(RunError::Signals)?;
    // Read the API server settings before `--follow-roles` can swap the clusters, because the Lease must stay in this
    // pod's cluster.
    let own_servers = config.api_servers.for_daemon();
    let DirectedConfig { config, stop, roles, is_idle } = direction::apply_follow_roles(config, stop).await?;
    let health = Arc::new(Health::new(run.ready_lag));
    http::serve(run.listen, Arc::clone(&health), CertificateFiles::new(&config)).await?;
    tokio::spawn(advice::refresh_while_paused(Observer::for_server(&config, Pair::new(&config)?), Arc::clone(&health)));
    if let Some(roles) = roles.filter(|_| is_idle) {
        direction::wait(roles, &health, stop).await;
        return Ok(());
    }
    progress::show(Arc::clone(&health));
    let mut daemon = new_daemon(&config, run, checks, Arc::clone(&health), stop)?;
    if let Some(LeaseConfig { namespace, name }) = &daemon.run.lease
        && let Some(cluster) = own_servers.standby_cluster().await?
    {
        let lease = LeaderLease::new(cluster, namespace, name, "etcd-sync");
        let holder = daemon.run.holder.clone();
        let health = Arc::clone(&daemon.health);
        tokio::spawn(events::publish(lease.clone(), holder, health, CertificateFiles::new(&config)));
        daemon.lease = Some(lease);
    }
    let silence =
        SilenceRecorder { config: &config, pair: daemon.pair(), health: &health, quota: daemon.quota.clone(), probe };
    let term = daemon.term.subscribe();
    // Run on a worker thread, like the connections. On the main thread, each change would cost two cross-thread
    // wake-ups.
    tokio::select! {
        ended = tokio::spawn(Box::pin(daemon.campaign_forever())) => direction::restart_if_replaced(&config, ended?),
        never = Box::pin(silence.run(term)) => match never {},
    }
}

/// Runs the synchronizer inside another command, without an HTTP listener, until it is stopped.
pub fn run_embedded(
    config: &Config,
    run: RunConfig,
    checks: CopyChecks,
    stop: Shutdown,
) -> Result<impl Future<Output = Result<(), RunError>> + Send + use<>, RunError> {
    let health = Arc::new(Health::new(run.ready_lag));
    let daemon = new_daemon(config, run, checks, Arc::clone(&health), stop)?;
    progress::show(health);
    // Boxed, because the future is large.
    Ok(Box::pin(daemon.campaign_forever()))
}

fn new_daemon(
    config: &Config,
    run: RunConfig,
    checks: CopyChecks,
    health: Arc<Health>,
    stop: Shutdown,
) -> Result<Daemon, RunError> {
    let encryption = config.encryption()?;
    common_kms::warn_if_world_readable(config.encryption_config.as_deref());
    let session = SessionConfig {
        limits: BatchLimits::DEFAULT,
        in_flight_max: run.settings.transactions_in_flight as usize,
        copy_bytes_per_second: run.settings.copy_bytes_per_second,
        copy_writes_per_second: run.settings.copy_writes_per_second,
        part_keys_max: PART_KEYS_MAX,
        range_stream: false,
        buffered_bytes_max: BUFFERED_BYTES_MAX,
        keyring: Arc::clone(&encryption.keyring),
        accept_undecryptable: run.allow_unproved_encryption,
        pipeline_from_ms: PIPELINE_FROM_MS,
        backlog_min: RESYNC_BACKLOG_MIN,
        checkpoint_interval_ms: run.settings.checkpoint_interval.as_millis() as u64,
        deletion_limits: run.settings.deletion_limits.into(),
        brake: run.settings.brake(),
        undo_log: !run.settings.rewind.window.is_zero(),
        detail: config.log.detail,
    };
    // Warn here, because a link that resumes skips the preflight.
    if let Some(file) = config.scope.absent_rules_file() {
        warn!(file, "--rules-file has no effect: the file does not exist");
    }
    let quota = QuotaReserve::new(run.settings.standby_quota_reserve);
    // Create the clients now, so that a bad file or endpoint fails at startup.
    let primary = config.primary.etcd()?;
    let standby = config.standby.etcd()?;
    // An unresponsive member must not block startup or shutdown.
    tokio::spawn(versions::log_member_warnings(primary.clone(), standby.clone()));
    Ok(Daemon {
        config: config.clone(),
        keys: StateKeys::new(&config.link),
        scope: Arc::clone(&config.scope),
        session,
        run,
        primary,
        site_names: config.names(),
        standby,
        api_servers: config.api_servers.for_daemon(),
        lease: None,
        encryption,
        logged_warnings: BTreeSet::new(),
        health,
        stop,
        carry_over: CarryOver::first(),
        primary_cluster: ClusterId::UNKNOWN,
        recorded_pause: None,
        served_versions: None,
        notes: NoteLimit::default(),
        quota,
        checks,
        prober: Prober::default(),
        brake_check_due: Instant::now(),
        undo_feed: Arc::default(),
        guard_task: JoinSet::new(),
        guard_task_has_old_keys: false,
        term: tokio::sync::watch::Sender::new(None),
    })
}

impl Daemon {
    async fn campaign_forever(mut self) -> Result<(), RunError> {
        let mut backoff = Backoff::exponential(RETRY_FIRST, RETRY_MAX);
        // This task runs until the replica first becomes the leader.
        let mut candidate_tasks = JoinSet::new();
        candidate_tasks.spawn(idle::log_when_leader_streams(
            self.standby.clone(),
            self.keys.clone(),
            self.run.holder.clone(),
        ));
        let mut lost_term: Option<Leadership> = None;
        loop {
            let holder = self.run.holder.clone();
            // Report the candidate role only once another replica is known to lead.
            let waiting = || {
                self.health.set_role(Role::Candidate);
                // Resign the previous term. etcd renews all leases when it regains its quorum, so this replica's old
                // election key may be what blocks the election.
                if let Some(lost_term) = lost_term.take() {
                    tokio::spawn(lost_term.resign());
                }
            };
            let prefix = &self.keys.leader_prefix;
            let ttl = self.run.settings.leader_ttl;
            let elected = campaign(
                &self.standby,
                prefix,
                ELECTION_SUFFIX,
                holder.as_bytes(),
                ttl,
                waiting,
                self.stop.requested(),
            )
            .await;
            let leadership = match elected {
                Ok(Some(leadership)) => leadership,
                Ok(None) => {
                    info!("stopped");
                    return Ok(());
                }
                // A different cluster is behind the standby's endpoints. Exit, so that the next start validates it
                // without stale state.
                Err(_) if let Some(replaced) = self.standby.replaced() => return Err(replaced.into()),
                Err(error) => {
                    self.health.set_role(Role::Starting);
                    self.health.set_paused(Some(("election", error.to_string())));
                    error!(%error, "cannot join the leader election yet");
                    tokio::select! {
                        () = self.stop.requested() => return Ok(()),
                        () = sleep(backoff.next_pause()) => continue,
                    }
                }
            };
            backoff.reset();
            candidate_tasks.abort_all();
            // Stop renewing the previous term's lease, which is still alive if only the election key was deleted.
            drop(lost_term.take());
            self.health.set_role(Role::Leader);
            self.health.set_paused(None);
            // Do not reword this message, because operators and scripts search the log for it.
            info!(holder, epoch = leadership.epoch(), "Acquired leader lease");
            let held_lease = self.lease.as_ref().map(|lease| lease.hold(&holder));
            let term = self.lead(&leadership).await;
            // Release the Lease before the next leader is elected.
            if let Some(held_lease) = held_lease {
                held_lease.release().await;
            }
            match term {
                TermEnd::Lost => {
                    self.health.set_role(Role::Starting);
                    warn!("this replica is no longer the leader");
                    lost_term = Some(leadership);
                }
                TermEnd::Stopped => {
                    if !matches!(timeout(RESIGN_TIMEOUT, leadership.resign()).await, Ok(Ok(()))) {
                        warn!("cannot hand over leadership; the next leader starts when the lease expires");
                    }
                    info!("stopped");
                    return Ok(());
                }
            }
        }
    }
}
