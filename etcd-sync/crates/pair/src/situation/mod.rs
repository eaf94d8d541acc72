//! Completes the observation of a pair for [`etcd_sync_model::situation`], and renders the advice.

mod activity;
mod brake;
mod pods;

use std::path::PathBuf;
use std::sync::Arc;

use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_config::{Config, environment, link_arguments};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::approval::Topic;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::observation::Observation;
use etcd_sync_model::situation::{
    Advice, AdviceReport, ClusterRole, ClusterState, Defect, Installation, PairState, Situation, advise,
};
use etcd_sync_model::snapshot::ClusterSnapshot;
use tracing::warn;

use self::activity::WriteCountCache;
use self::brake::BrakeMoment;
use self::pods::UnwantedPodsCache;
use crate::cluster::api_servers::{self, GRACE_SECONDS};
use crate::damage::History;
use crate::observe::{ANSWER_TIMEOUT, RECORD_TIMEOUT, observe};
use crate::pair::Pair;
use crate::read::read_within;
use crate::record::links::others;

/// Reads the state of a pair, and renders the advice for this installation. It never writes.
pub struct Observer {
    pair: Pair,
    scope: Arc<Scope>,
    encryption_config: Option<PathBuf>,
    installation: Installation,
    /// `--follow-roles` has swapped the sides.
    is_swapped: bool,
    write_counts: WriteCountCache,
    brake_moment: Option<BrakeMoment>,
    unwanted_pods: UnwantedPodsCache,
    /// The primary as it was last read, if it was demoted in favour of another cluster.
    demoted_primary: Option<ClusterState>,
}

impl Observer {
    /// Creates an observer for a command. The advice repeats the flags that select the link.
    pub fn for_command(config: &Config) -> Result<Observer, Error> {
        Ok(Observer::new(config, Pair::new(config)?, link_arguments::all(command_line())))
    }

    /// Creates an observer for the synchronizer or the monitor. The advice names the console pod, or repeats the flags
    /// that may be shown without a login.
    pub fn for_server(config: &Config, pair: Pair) -> Observer {
        let arguments = link_arguments::with_config_path(link_arguments::public(command_line()), &environment::read());
        let mut observer = Observer::new(config, pair, arguments);
        // Add `--follow-roles` if it was not on the command line, as when it comes from an environment variable.
        // Without it, the suggested commands would act on the wrong cluster.
        let arguments = &mut observer.installation.arguments;
        if observer.is_swapped && !arguments.iter().any(|word| word.starts_with("--follow-roles")) {
            arguments.push("--follow-roles".to_owned());
        }
        if let Some(console) = environment::console(&environment::read()) {
            observer.installation.console = Some(console);
            observer.installation.arguments.clear();
        }
        observer
    }

    fn new(config: &Config, pair: Pair, arguments: Vec<String>) -> Observer {
        let first = |endpoints: &[String]| endpoints.first().cloned().unwrap_or_default();
        let installation = Installation {
            endpoints: Sides { primary: first(config.primary.endpoints()), standby: first(config.standby.endpoints()) },
            names: config.names(),
            link: config.link.clone(),
            arguments,
            console: None,
            in_pod: environment::service_host(&environment::read()).is_some(),
            follows_roles: config.follow_roles,
        };
        Observer {
            pair,
            scope: Arc::clone(&config.scope),
            encryption_config: config.encryption_config.clone(),
            installation,
            is_swapped: config.is_reversed_by_roles(),
            write_counts: WriteCountCache::default(),
            brake_moment: None,
            unwanted_pods: UnwantedPodsCache::default(),
            demoted_primary: None,
        }
    }

    /// The way in which the reader of the advice runs commands.
    pub fn installation(&self) -> &Installation {
        &self.installation
    }

    /// Reads both clusters. A cluster that fails or is slow counts as not answering.
    pub async fn state(&mut self) -> PairState {
        let observation = observe(&self.pair).await;
        Box::pin(self.state_of(&observation)).await
    }

    /// Completes the observed state with the costly facts that its advice needs.
    async fn state_of(&mut self, observation: &Observation) -> PairState {
        let mut state = observation.state();
        if let Some(standby) = &mut state.clusters.standby {
            standby.is_swapped = self.is_swapped;
        }
        // Remember a demoted primary, so that its shutdown does not lead to advice to fail over.
        let is_standby = state.clusters.standby.is_some_and(|standby| standby.role == ClusterRole::Standby);
        state.clusters.primary = state.clusters.primary.or(self.demoted_primary.filter(|_| is_standby));
        let is_replaced = |primary: &ClusterState| primary.role == ClusterRole::Demoted { is_abandoned: false };
        self.demoted_primary = state.clusters.primary.filter(is_replaced);

        let advice = advise(&state);
        let counted = |side: Side| match advice.situation {
            Situation::TwoPrimaries(_) => observation.divergence(side),
            Situation::SynchronizerStopped(stopped) if stopped == side => observation.divergence(side),
            _ => None,
        };
        let since = Sides { primary: counted(Side::Primary), standby: counted(Side::Standby) };
        let writes = Box::pin(self.write_counts.read(&self.pair, &self.scope, since)).await;
        for side in Side::BOTH {
            let Some((known, record)) = state.clusters.get(side).zip(observation.record(side)) else { continue };
            let mut cluster = ClusterState { direct_writes: *writes.get(side), ..known };
            let mut outcome = Ok(());
            if advice.follower() == Some(side) {
                let found = read_within(RECORD_TIMEOUT, Box::pin(self.defect(side, record))).await;
                outcome = found.map(|found| cluster.defect = cluster.defect.into_iter().chain(found).min());
            } else if advice.situation == Situation::ApprovalPending(Topic::Brake) && advice.standby == Some(side) {
                match Box::pin(self.before_deletions(side, record)).await {
                    Ok(revision) => cluster.before_deletions = revision,
                    Err(error) => warn!(%error, "the undo log cannot be read, so the advice lacks `failover --to`"),
                }
            } else if let ClusterRole::Primary(Some(promoted)) = &mut cluster.role
                && observation.cluster(side.other()).is_some_and(|peer| peer.role() != Role::Standby)
            {
                let found = read_within(RECORD_TIMEOUT, self.can_undo(side, record)).await;
                outcome = found.map(|can_undo| promoted.can_undo = can_undo);
            }
            *state.clusters.get_mut(side) = outcome.is_ok().then_some(cluster);
        }
        state
    }

    /// The most urgent of a standby's defects that its record does not show.
    async fn defect(&mut self, side: Side, record: &ClusterSnapshot) -> Result<Option<Defect>, Error> {
        let standby = self.pair.etcd(side);
        let encryption = || Encryption::load(self.encryption_config.as_deref()).unwrap_or_else(|_| Encryption::none());
        if record.needs_api_server()
            && !api_servers::is_running(standby, &self.scope, &encryption(), GRACE_SECONDS).await?
        {
            return Ok(Some(Defect::NoApiServer));
        }
        let keys = &self.pair.keys;
        // This read decrypts nothing. If it fails, a failover needs `--accept-unchecked` too.
        let history = History { standby, keys, scope: &self.scope, encryption: &Encryption::none() };
        let has_gap = async {
            let is_supported = read_within(ANSWER_TIMEOUT, Box::pin(history.supports_result(record)));
            record.current_verdict().is_some() && is_supported.await != Ok(true)
        };
        let (of_pods, has_gap) =
            tokio::join!(self.unwanted_pods.read(standby, keys, record, &self.scope, encryption), has_gap);
        Ok(of_pods?.or(has_gap.then_some(Defect::HistoryGap)))
    }

    /// Whether a promoted cluster has the history since its promotion and no other link, as `undo` requires.
    async fn can_undo(&self, side: Side, record: &ClusterSnapshot) -> Result<bool, Error> {
        let etcd = self.pair.etcd(side);
        let Some(promoted_at) = record.promoted_at() else { return Ok(false) };
        match etcd.read(ReadRange::single(self.scope.covering_range().start, true, promoted_at.get())).await {
            Ok(_) => Ok(others(etcd, &self.pair.keys).await?.is_empty()),
            Err(Error::Compacted { .. } | Error::FutureRevision { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Renders the advice for an observation, so that it agrees with other output about that observation.
    pub async fn report_of(&mut self, observation: &Observation) -> AdviceReport {
        let state = Box::pin(self.state_of(observation)).await;
        self.render(&advise(&state))
    }

    /// Reads both clusters, and renders the advice.
    pub async fn report(&mut self) -> AdviceReport {
        let state = self.state().await;
        self.render(&advise(&state))
    }

    pub fn render(&self, advice: &Advice) -> AdviceReport {
        AdviceReport::new(advice, &self.installation)
    }

    /// Accepts a primary that was rebuilt at the same address, by replacing its client. A client accepts only the first
    /// cluster ID that it sees.
    pub fn accept_replaced_primary(&mut self) {
        if self.pair.primary.replaced().is_some()
            && let Ok(renewed) = self.pair.primary.renewed()
        {
            self.pair.primary = renewed;
        }
    }
}

fn command_line() -> impl Iterator<Item = String> {
    std::env::args_os().map(|word| word.to_string_lossy().into_owned())
}
