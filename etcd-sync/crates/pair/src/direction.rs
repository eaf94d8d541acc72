//! Reads the roles of both clusters once or continuously, to decide the direction of a link.

use std::time::Duration;

use common_etcd::{Error, Etcd, Options};
use common_runtime::Shutdown;
use etcd_sync_config::{Config, Connection, reload};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Direction, Side, Sides};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::direction::{Purpose, Roles, Stage, decide, without_follow_roles};
use etcd_sync_model::observation::{Clusters, ObservedCluster};
use etcd_sync_model::read_error::ReadError;
use futures_util::future::select_ok;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::info;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use crate::observe::read_cluster;
use crate::pair::Pair;
use crate::read::{read_error, read_unless_silent, read_within};
use crate::record::site_names::with_stored_names;

/// How often the roles are polled.
const INTERVAL: Duration = Duration::from_secs(2);

/// Time limit for the first answer of a cluster. It is short, because a dead primary delays every start by at least this much.
pub const FIRST_TIMEOUT: Duration = Duration::from_secs(5);

/// Time limit of later readings, which must also succeed with a slow cluster.
pub const LATER_TIMEOUT: Duration = Duration::from_secs(20);

/// Both clusters, with the direction that their roles give the link.
#[derive(Clone, Debug)]
pub struct ObservedRoles {
    /// The direction and stage of the link.
    pub roles: Roles,
    pub clusters: Clusters,
    labels: Sides<String>,
}

impl ObservedRoles {
    /// Two lines that name the clusters and their roles.
    pub fn text(&self) -> String {
        self.roles.text(&self.labels)
    }

    /// The role of a cluster. `None` if it could not be read.
    pub fn role(&self, side: Side) -> Option<Role> {
        self.clusters.get(side).as_ref().ok().map(ObservedCluster::role)
    }

    /// The reason why a synchronizer waits, with the errors of the clusters that do not answer.
    pub fn pause_text(&self) -> Option<String> {
        let reason = self.roles.pause_text(&self.labels)?;
        Some(self.errors().map_or_else(|| reason.clone(), |errors| format!("{reason}. {errors}")))
    }

    /// Whether a synchronized standby answers and its primary does not. The standby alone then settles the direction.
    fn is_primary_outage(&self) -> bool {
        let standby = self.clusters.get(self.roles.direction.target()).as_ref();
        self.roles.stage == Stage::SourceUnreachable && standby.is_ok_and(ObservedCluster::has_checkpoint)
    }

    /// The errors of the clusters that do not answer. `None`: both answer.
    pub fn errors(&self) -> Option<String> {
        let errors = Side::BOTH.into_iter().filter_map(|side| {
            Some(format!("Cannot read {}: {}", self.labels.get(side), self.clusters.get(side).as_ref().err()?))
        });
        errors.reduce(|first, second| format!("{first}. {second}"))
    }
}

/// Reads the roles once. `config` must still have its configured direction.
///
/// # Errors
/// An endpoint or a file cannot be used. A cluster that does not answer is no error.
pub async fn observe(config: &Config, limit: Duration) -> Result<ObservedRoles, Error> {
    Ok(PairReader::new(config)?.read(limit).await)
}

/// Why the direction of a command is not known.
#[derive(Debug, thiserror::Error)]
pub enum DirectionError {
    /// An endpoint or a file cannot be used.
    #[error(transparent)]
    Config(#[from] Error),
    #[error(
        "nothing was changed, because this command needs both clusters, and one cannot be read. Run it again when \
         they answer. {0}"
    )]
    Unreadable(String),
}

/// Returns the direction in which a command must use `config`. Under `--follow-roles`, `config` already has it.
pub async fn command_direction(config: &Config, purpose: Purpose) -> Result<Direction, DirectionError> {
    if config.follow_roles {
        return Ok(Direction::Configured);
    }
    let observed = observe(config, FIRST_TIMEOUT).await?;
    if let Some(direction) = without_follow_roles(&observed.clusters, purpose) {
        return Ok(direction);
    }
    let observed = observe(config, LATER_TIMEOUT).await?;
    without_follow_roles(&observed.clusters, purpose)
        .ok_or_else(|| DirectionError::Unreadable(observed.errors().unwrap_or_default()))
}

/// Swaps the clusters of `config` if the [direction of the command](command_direction) is the reverse.
pub async fn directed(config: Config, purpose: Purpose) -> Result<Config, DirectionError> {
    Ok(match command_direction(&config, purpose).await? {
        Direction::Configured => config,
        Direction::Reversed => config.reversed(),
    })
}

/// The settings of a long-running program, for the direction that the link had at its start.
pub struct DirectedConfig {
    pub config: Config,
    /// The shutdown signal. It also fires when the process must restart with new rules or in another direction.
    pub stop: Shutdown,
    /// The latest roles; `None` without `--follow-roles`.
    pub roles: Option<watch::Receiver<ObservedRoles>>,
    /// The roles at startup require the program to wait. It restarts when they change.
    pub is_idle: bool,
}

/// Applies `--follow-roles`, if it is set. `select` maps the roles and the program's current direction to the direction
/// that it should work in (`None`: idle). The process restarts in place when that result changes.
///
/// A synchronizer also waits during an unfinished rejoin or discard, and if the direction is reversed and the primary
/// is down at its start.
pub async fn follow(
    config: Config,
    stop: Shutdown,
    select: fn(Roles, Option<Direction>) -> Option<Direction>,
) -> Result<DirectedConfig, Error> {
    let config = Box::pin(with_stored_names(config)).await;
    if !config.follow_roles {
        return Ok(DirectedConfig { stop: reload::on_new_rules(&config, stop), config, roles: None, is_idle: false });
    }
    let mut observed = poll(&config, |roles| select(roles, None).is_none()).await?;
    let first = observed.borrow().roles;
    let current = select(first, None);
    let config = config.with_direction(first.direction);
    if current.is_some() {
        let primary = full_label(&config.primary);
        let standby = full_label(&config.standby);
        info!(primary, standby, "following the roles of the clusters");
    }
    let roles = Some(observed.clone());
    let stop = reload::on_change(&config, stop, async move {
        // This cannot fail, because the sender outlives this receiver.
        let _ = observed.wait_for(|now| select(now.roles, current) != current).await;
        info!("the roles of the clusters have changed; restarting");
    });
    Ok(DirectedConfig { config, stop, roles, is_idle: current.is_none() })
}

/// Reads the roles now, and then again until the last receiver is dropped.
async fn poll(config: &Config, is_idle: impl Fn(Roles) -> bool) -> Result<watch::Receiver<ObservedRoles>, Error> {
    let mut reader = PairReader::new(config)?;
    // Log nothing, because every new client would repeat the error that the caller reports.
    let mut first = reader.read(FIRST_TIMEOUT).with_subscriber(NoSubscriber::new()).await;
    // If only the later readings waited long enough for a slow cluster, each of them would restart the process.
    if first.errors().is_some() && (is_idle(first.roles) || !first.is_primary_outage()) {
        first = reader.read(LATER_TIMEOUT).with_subscriber(NoSubscriber::new()).await;
    }
    let (sender, receiver) = watch::channel(first);
    tokio::spawn(async move {
        while !sender.is_closed() {
            sleep(INTERVAL).await;
            sender.send_replace(reader.read(LATER_TIMEOUT).with_subscriber(NoSubscriber::new()).await);
        }
    });
    Ok(receiver)
}

/// The name of a cluster, or else all its endpoints.
fn full_label(cluster: &Connection) -> String {
    cluster.name().map_or_else(|| cluster.endpoints().join(","), str::to_owned)
}

struct PairReader {
    options: Sides<Options>,
    /// The clients that answered last.
    clients: Sides<Option<Etcd>>,
    labels: Sides<String>,
    keys: StateKeys,
}

impl PairReader {
    fn new(config: &Config) -> Result<Self, Error> {
        let keys = Pair::new(config)?.keys;
        let clusters = Sides { primary: &config.primary, standby: &config.standby };
        let options = clusters.map(Connection::options);
        Ok(PairReader { options, clients: Sides::default(), labels: clusters.map(full_label), keys })
    }

    async fn read(&mut self, limit: Duration) -> ObservedRoles {
        let (primary, standby) = tokio::join!(
            read_any_member(&self.options.primary, &self.keys, &mut self.clients.primary, limit),
            read_any_member(&self.options.standby, &self.keys, &mut self.clients.standby, limit)
        );
        let clusters = Sides { primary, standby };
        ObservedRoles { roles: decide(&clusters), clusters, labels: self.labels.clone() }
    }
}

/// Reads with the client that answered last. If that fails, tries all endpoints concurrently, so that one unresponsive
/// member does not block the read. These new clients also accept a cluster that was rebuilt behind the same endpoints.
async fn read_any_member(
    options: &Options,
    keys: &StateKeys,
    last: &mut Option<Etcd>,
    limit: Duration,
) -> Result<ObservedCluster, ReadError> {
    if let Some(client) = last
        && let Ok(cluster) = read_within(LATER_TIMEOUT, Box::pin(read_cluster(client, keys))).await
    {
        return Ok(cluster);
    }
    *last = None;
    let mut reads = Vec::new();
    for endpoint in &options.endpoints {
        let client = Etcd::new(Options { endpoints: vec![endpoint.clone()], ..options.clone() }).map_err(read_error)?;
        reads.push(Box::pin(async move {
            let cluster = read_unless_silent(&client, limit, LATER_TIMEOUT, read_cluster(&client, keys)).await?;
            Ok::<_, ReadError>((client, cluster))
        }));
    }
    let ((client, cluster), _) = select_ok(reads).await?;
    *last = Some(client);
    Ok(cluster)
}
