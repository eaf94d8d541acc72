//! Changes of roles: journaled runs, and the steps of a switchover and a failover.

pub mod account;
mod checked;
mod execute;
pub mod facts;
pub mod flags;
pub mod idle;
pub mod incremental;
pub mod journal;
pub mod lock;
pub mod partition;
pub mod plan;
pub mod preflight;
pub mod promotion;
pub mod rejoin;
pub mod repair;
mod report;
mod retry;
pub mod role;
pub mod running_writers;
pub mod space;
pub mod start;
pub mod steps;

use std::cell::{Cell, OnceCell, RefCell};
use std::time::{Duration, Instant};

use anyhow::Result;
use common_kms::Encryption;
use common_kube::Cluster;
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_config::Config;
use etcd_sync_core::distribution::Distribution;
use etcd_sync_core::link::pods::PodCensus;
use etcd_sync_core::scope::Scope;
use etcd_sync_dns::Dns;
use etcd_sync_model::journal::{AcceptedRisks, Command, SkipReason};
use etcd_sync_model::promotion::{Consent, Despite, Risks};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::cluster::{distribution, platform};
use etcd_sync_pair::damage::{History, Scanner};
use etcd_sync_pair::pair::Pair;
use tokio::sync::Notify;
use tracing::warn;

use self::flags::ProcedureConfig;
use self::plan::SwitchRefusal;
use self::role::{BecomePrimary, DemotedPrimary};
use crate::checks::liveness::PrimaryProbe;
use crate::checks::liveness::position::{self, Contacts};
use crate::kubernetes::lookup::plan::PodRef;
use crate::output::refuse;
use crate::output::site::Site;

pub use self::checked::{CheckedSwitch, prepare_switch};
pub use self::execute::{AttemptResult, Executor, PreparedRun, Steps, refusal_effect};
pub use self::report::{SwitchReport, run_json};

/// A full probe of the primary is repeated before the promotion if the last one is older.
const PROBE_AGE_MAX: Duration = Duration::from_secs(2);

/// The configuration and the clients that the steps of a switch share.
pub struct Context<'a> {
    pub config: &'a Config,
    pub procedure: &'a ProcedureConfig,
    pub scope: &'a Scope,
    pub pair: Pair,
    pub encryption: Encryption,
    pub dns: Result<Dns, SkipReason>,
    /// The client of the standby's API server.
    pub standby: Result<Cluster, SkipReason>,
    /// The moment at which a failover's checks have found the primary silent.
    pub primary_silent_at: Cell<Option<Instant>>,
    /// The recorded contacts with the primary at the end of these checks.
    pub known_contacts: RefCell<Contacts>,
    /// The primary's Pods, if a switchover has read them all.
    pub pod_census: OnceCell<PodCensus>,
    /// Alauda Container Platform is installed on the standby, or a flag for it is set.
    pub has_platform: bool,
    /// The standby's distribution.
    distribution: Distribution,
    /// The transient error that left `has_platform` or `distribution` unknown. No run may be planned then.
    platform_error: Option<String>,
    /// Signals that the standby may have been promoted, so that the old primary gets its guards beside the later steps.
    promoted: Notify,
    /// Signals the end of the activation.
    activated: Notify,
    /// The start of the command.
    started_ms: UnixMs,
}

impl<'a> Context<'a> {
    /// Creates the clients. Fails if any flag, or a file that it names, is unusable.
    pub async fn new(config: &'a Config, procedure: &'a ProcedureConfig) -> Result<Self> {
        Self::load(config, procedure, false).await
    }

    /// Like [`Self::new`], but requires only the etcd clients. Steps whose client is unusable are left to the operator.
    pub async fn for_failover(config: &'a Config, procedure: &'a ProcedureConfig) -> Result<Self> {
        Self::load(config, procedure, true).await
    }

    async fn load(config: &'a Config, procedure: &'a ProcedureConfig, is_failover: bool) -> Result<Self> {
        let started_ms = now_ms();
        let standby = config.api_servers.standby_cluster().await;
        let standby = optional_client(standby, SkipReason::NoApiServer, is_failover)?;
        let dns = optional_client(Dns::new(&procedure.dns), SkipReason::NoDomain, is_failover)?;
        let pair = Pair::new(config)?;
        let encryption = match config.encryption() {
            Err(error) if is_failover => {
                warn!(%error, "encrypted values cannot be decrypted, so their owners cannot be checked");
                Encryption::load(None)?
            }
            loaded => loaded?,
        };
        let prefixes = Vec::from_iter(config.scope.kubernetes_prefixes());
        let installed = async {
            match procedure.before_elasticsearch_command {
                Some(_) => Ok(true),
                None => platform::is_installed(&pair.standby, &prefixes).await,
            }
        };
        let (installed, distribution) =
            tokio::join!(Box::pin(installed), Box::pin(distribution::recognize(&pair.standby, &config.scope)));
        // A drill continues after an error, and a missing permission must not block a failover.
        let mut errors = installed.as_ref().err().into_iter().chain(distribution.as_ref().err());
        let platform_error = errors.find(|error| error.is_transient()).map(ToString::to_string);
        let has_platform = installed.unwrap_or(true);
        Ok(Context {
            config,
            procedure,
            scope: &config.scope,
            pair,
            encryption,
            dns,
            standby,
            primary_silent_at: Cell::default(),
            known_contacts: RefCell::default(),
            pod_census: OnceCell::new(),
            has_platform,
            distribution: distribution.unwrap_or_default(),
            platform_error,
            promoted: Notify::new(),
            activated: Notify::new(),
            started_ms,
        })
    }

    /// The pod for DNS lookups: the one in `--lookup-pod`, or else the platform's.
    pub fn lookup_pod(&self) -> Option<&PodRef> {
        let restart = &self.procedure.restart;
        (self.has_platform || restart.has_custom_lookup_pod()).then_some(&restart.lookup_pod)
    }

    /// The label selectors of the pods to restart on the standby.
    pub fn restart_labels(&self) -> &[String] {
        let restart = &self.procedure.restart;
        if self.has_platform || restart.has_custom_labels() { restart.labels() } else { &[] }
    }

    pub fn executor(&self, command: Command) -> Executor<'_> {
        Executor {
            command,
            config: self.config,
            pair: &self.pair,
            by: &self.procedure.by,
            started_ms: self.started_ms,
            journal_folder: self.procedure.journal_folder.as_deref(),
        }
    }

    /// Refuses if the primary has come back since a failover's checks. `record` is the one to be promoted.
    async fn ensure_still_down(&self, record: &ClusterSnapshot, accepted: &AcceptedRisks) -> Result<()> {
        let probe = PrimaryProbe::new(self.config, &self.pair).await?;
        let was_just_silent = self.primary_silent_at.get().is_some_and(|at| at.elapsed() < PROBE_AGE_MAX);
        let known = self.known_contacts.borrow().clone();
        let risks = Risks::of_primary(probe.recheck(&known, record, was_just_silent).await);
        let despite = if accepted.serves_nothing { Despite::Responding } else { Despite::Silence };
        let decision = risks.decide(Consent { despite, ..Consent::default() });
        decision
            .or_else(|objection| refuse(SwitchRefusal::AliveAgain { objection, primary: Site::primary(self.config) }))
    }

    /// Finds other clients' changes in the standby's history.
    pub fn scanner(&self) -> Scanner<'_> {
        let Context { pair: Pair { standby, keys, .. }, scope, encryption, .. } = self;
        Scanner::new(History { standby, keys, scope, encryption })
    }

    pub async fn record(&self) -> Result<ClusterSnapshot> {
        position::record(&self.pair).await
    }
}

/// Returns a client, or the reason to skip the steps that need it.
fn optional_client<T>(
    client: Result<Option<T>, impl Into<anyhow::Error>>,
    if_unset: SkipReason,
    skip_on_error: bool,
) -> Result<Result<T, SkipReason>> {
    match client {
        Ok(client) => Ok(client.ok_or(if_unset)),
        Err(error) if skip_on_error => Ok(Err(SkipReason::Unusable(error.into().to_string()))),
        Err(error) => Err(error.into()),
    }
}

impl Context<'_> {
    /// The operation that makes the standby the primary.
    pub fn become_primary(&self) -> BecomePrimary<'_> {
        BecomePrimary::new(self.config, &self.pair, &self.encryption)
    }

    pub fn demoted_primary(&self) -> DemotedPrimary<'_> {
        DemotedPrimary { config: self.config, pair: &self.pair, encryption: &self.encryption }
    }
}
