//! Observes a pair for [`etcd_sync_model::situation`].

mod activity;
mod brake;
mod cluster;
mod pods;

use std::path::PathBuf;
use std::sync::Arc;

use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_config::{Config, environment, link_arguments};
use etcd_sync_core::link::approval::Topic;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::situation::{
    Advice, AdviceReport, ClusterRole, ClusterState, Defect, Installation, PairState, Pause, Situation, advise,
};
use etcd_sync_model::snapshot::ClusterSnapshot;
use futures_util::future::try_join;

use self::activity::WriteCountCache;
use self::brake::BrakeMomentCache;
use self::cluster::{RECORD_TIMEOUT, read_both, within};
use self::pods::UnwantedPodsCache;
use crate::cluster::api_servers::{self, GRACE_SECONDS};
use crate::pair::Pair;

/// Reads the state of a pair, and renders the advice for this installation. It never writes.
pub struct Observer {
    pair: Pair,
    scope: Arc<Scope>,
    encryption_config: Option<PathBuf>,
    installation: Installation,
    /// `--follow-roles` has swapped the sides.
    is_swapped: bool,
    write_counts: WriteCountCache,
    brake_moment: BrakeMomentCache,
    unwanted_pods: UnwantedPodsCache,
    /// The primary as it was last read, if it was demoted in favour of another cluster.
    demoted_primary: Option<ClusterState>,
    /// The standby's record for the next state, if it is already read.
    standby_record: Option<ClusterSnapshot>,
}

impl Observer {
    /// Creates an observer for a command. The advice repeats the flags that select the link.
    pub fn for_command(config: &Config) -> Result<Observer, Error> {
        Ok(Observer::new(config, Pair::new(config)?, link_arguments::all(command_line())))
    }

    /// Creates an observer for the synchronizer or the monitor. The advice names the console pod, or repeats the flags
    /// that may be shown without a login.
    pub fn for_server(config: &Config, pair: Pair) -> Observer {
        let mut observer = Observer::new(config, pair, link_arguments::public(command_line()));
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
            brake_moment: BrakeMomentCache::default(),
            unwanted_pods: UnwantedPodsCache::default(),
            demoted_primary: None,
            standby_record: None,
        }
    }

    /// Bases the next state on this record of the standby, so that the advice agrees with other output about that record.
    pub fn with_standby_record(self, record: ClusterSnapshot) -> Observer {
        Observer { standby_record: Some(record), ..self }
    }

    /// Reads both clusters. A cluster that fails or is slow counts as not answering.
    pub async fn state(&mut self) -> PairState {
        let (mut state, diverged) = Box::pin(read_both(&self.pair, &self.scope, self.standby_record.take())).await;
        if let Some(standby) = &mut state.clusters.standby {
            standby.is_swapped = self.is_swapped;
        }
        // Remember a demoted primary, so that its shutdown does not lead to advice to fail over.
        let is_standby = state.clusters.standby.is_some_and(|standby| standby.role == ClusterRole::Standby);
        state.clusters.primary = state.clusters.primary.or(self.demoted_primary.filter(|_| is_standby));
        let is_replaced = |primary: &ClusterState| primary.role == ClusterRole::Demoted { is_abandoned: false };
        self.demoted_primary = state.clusters.primary.filter(is_replaced);
        let advice = advise(&state);
        let counted = match advice.situation {
            _ if let Some(side) = advice.follower() => return Box::pin(self.with_defect(state, side)).await,
            Situation::TwoPrimaries(_) => Side::BOTH.to_vec(),
            Situation::SynchronizerStopped(side) => vec![side],
            Situation::ApprovalPending(Topic::Brake) => return Box::pin(self.with_brake_moment(state)).await,
            _ => return state,
        };
        let activity = Box::pin(self.write_counts.read(&self.pair, &self.scope, diverged, &counted)).await;
        for side in Side::BOTH {
            if let Some(cluster) = state.clusters.get_mut(side) {
                cluster.direct_writes = *activity.get(side);
            }
        }
        state
    }

    /// Adds the defects of the standby on `side` that its record does not show. If they cannot be read, it counts as not
    /// answering.
    async fn with_defect(&mut self, mut state: PairState, side: Side) -> PairState {
        let cluster = state.clusters.get_mut(side);
        let Some(known) = *cluster else { return state };
        let standby = self.pair.etcd(side);
        let encryption_config = self.encryption_config.as_deref();
        let lacks_api_server = async {
            if !known.needs_api_server {
                return Ok(false);
            }
            let encryption = Encryption::load(encryption_config).unwrap_or_else(|_| Encryption::none());
            Ok(!api_servers::is_running(standby, &self.scope, &encryption, GRACE_SECONDS).await?)
        };
        let of_pods = self.unwanted_pods.read(standby, &self.pair.keys, &self.scope, encryption_config);
        let found = within(RECORD_TIMEOUT, try_join(lacks_api_server, of_pods)).await;
        *cluster = found.map(|(lacks_api_server, of_pods)| {
            let defects = [known.defect, lacks_api_server.then_some(Defect::NoApiServer), of_pods];
            ClusterState { defect: defects.into_iter().flatten().min(), ..known }
        });
        state
    }

    /// Adds the moment before the deletions. A standby whose undo log cannot be read gets the advice for one without.
    async fn with_brake_moment(&mut self, mut state: PairState) -> PairState {
        for (side, pair) in [(Side::Standby, self.pair.clone()), (Side::Primary, self.pair.reversed())] {
            let Some(cluster) = state.clusters.get_mut(side) else { continue };
            if cluster.role == ClusterRole::Standby && cluster.pause == Some(Pause::Approval(Topic::Brake)) {
                match self.brake_moment.read(&pair, &self.scope, self.encryption_config.as_deref()).await {
                    Ok(revision) => cluster.before_deletions = revision,
                    Err(error) => {
                        tracing::warn!(%error, "the undo log cannot be read, so the advice lacks `failover --to`")
                    }
                }
            }
        }
        state
    }

    /// Reads the situation alone, which is quicker than [`Observer::report`].
    pub async fn situation(pair: &Pair, scope: &Scope) -> Situation {
        advise(&Box::pin(read_both(pair, scope, None)).await.0).situation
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
