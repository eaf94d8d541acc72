//! Decides from the gate and the role ConfigMap whether the hub may write synchronized objects.

use std::cell::Cell;
use std::future::pending;
use std::time::Duration;

use common_kube::gate;
use common_kube::role::{self, Observation};
use etcd_sync_fleet_api::{StateLog, flags};
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use tokio::time::Instant;
use tracing::info;

use crate::context::Hub;

/// The polling interval for the role. A watch could stall during a promotion.
const READ_INTERVAL: Duration = Duration::from_millis(500);
/// The polling interval for an optional role ConfigMap that does not exist.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);
/// The role is unknown after this time without a successful read. One failed read does not restart the controllers.
const UNKNOWN_AFTER: Duration = Duration::from_secs(10);
/// The namespaces searched for the role ConfigMap. In any other namespace, a tenant could forge the ConfigMap and stop
/// the hub's writes.
const NAMESPACES: [&str; 2] = ["clusterpedia-system", "cpaas-system"];

/// The flags of a hub in a pair.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Role")]
pub struct RoleArgs {
    /// Where to read the cluster's role.
    ///
    /// Default: configmap if --role-namespace is set, otherwise gate.
    #[arg(long, value_name = "SOURCE")]
    role_from: Option<RoleFrom>,
    /// Namespace of the catalog, which publishes the ConfigMap etcd-sync-role.
    ///
    /// Default: clusterpedia-system. With --role-from=gate, also cpaas-system.
    #[arg(long, value_name = "NAMESPACE", value_parser = flags::namespace)]
    role_namespace: Option<String>,
    /// ID of the other cluster of this pair.
    ///
    /// The hub serves that cluster even on a standby, and marks its objects as cluster-local.
    #[arg(long, value_name = "ID", value_parser = flags::cluster_id)]
    pub peer_cluster_id: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum RoleFrom {
    /// Write unless the gate kube-public/etcd-sync exists, or a recent role in etcd-sync-role forbids it
    Gate,
    /// Like gate, but also require a recent role in the ConfigMap etcd-sync-role
    Configmap,
    /// The cluster is not part of a pair
    None,
}

/// The cluster's role, as far as the hub can tell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// The cluster has neither the gate nor a recent role.
    NoGate,
    /// The cluster has the gate.
    Standby,
    /// The cluster has no gate, and the catalog has published a recent role.
    Published { role: String, allows_writes: bool },
    /// The flags require a recent role in this namespace, and there is none.
    Unpublished { namespace: String, is_stale: bool },
    /// The gate or the role ConfigMap cannot be read.
    Unreadable,
}

impl State {
    /// Whether the hub may write synchronized objects.
    pub fn allows_writes(&self) -> bool {
        matches!(self, State::NoGate | State::Published { allows_writes: true, .. })
    }

    /// Whether the role is known.
    pub fn is_known(&self) -> bool {
        !matches!(self, State::Unpublished { .. } | State::Unreadable)
    }

    /// Names the role, or the reason why it is unknown.
    pub fn describe(&self) -> String {
        let gate = format!("{}/{}", gate::NAMESPACE, gate::NAME);
        match self {
            State::NoGate => format!("the cluster is not a standby, because it has no gate {gate}"),
            State::Standby => format!("the cluster is a standby, because it has the gate {gate}"),
            State::Published { role, .. } => format!("the cluster's role is {role:?}"),
            State::Unpublished { namespace, is_stale } => format!(
                "the role in the ConfigMap {namespace}/{} is {}; check that the catalog runs there, or set --role-from=gate",
                role::NAME,
                if *is_stale { "stale" } else { "missing" }
            ),
            State::Unreadable => format!("the role is unknown, because {gate} or {} cannot be read", role::NAME),
        }
    }
}

impl RoleArgs {
    /// Whether the flags tell the hub to write in any role.
    pub fn ignores_role(&self) -> bool {
        self.role_from == Some(RoleFrom::None)
    }

    /// Reads the cluster's role once.
    pub async fn read(&self, parent: &Client) -> Result<State, common_kube::Error> {
        let published = self.read_published(parent).await?;
        Ok(self.classify(has_gate(parent).await?, published, Timestamp::now()))
    }

    /// The namespace that must have a recent role; `None` if the role ConfigMap is optional.
    fn required_namespace(&self) -> Option<&str> {
        let is_required = self.role_from.map_or(self.role_namespace.is_some(), |source| source == RoleFrom::Configmap);
        is_required.then(|| self.role_namespace.as_deref().unwrap_or(NAMESPACES[0]))
    }

    /// Reads the role ConfigMap in the namespace of the flags, or else searches `NAMESPACES`. The newest role wins,
    /// because a catalog that moves leaves a stale ConfigMap behind.
    async fn read_published(&self, parent: &Client) -> Result<Option<Observation>, common_kube::Error> {
        let named = self.required_namespace().or(self.role_namespace.as_deref());
        let mut found = Vec::new();
        for namespace in named.map_or(NAMESPACES.to_vec(), |namespace| vec![namespace]) {
            let what = format!("read the ConfigMap {namespace}/{}", role::NAME);
            found.extend(common_kube::request("parent", &what, role::read(parent.clone(), namespace)).await?);
        }
        Ok(found.into_iter().max_by_key(|seen| seen.observed_at))
    }

    fn classify(&self, has_gate: bool, published: Option<Observation>, now: Timestamp) -> State {
        let is_stale = published.as_ref().is_some_and(|seen| !seen.is_recent(now));
        match (published.filter(|_| !is_stale), self.required_namespace()) {
            // Report this even on a standby, where it would block the hub after a promotion.
            (None, Some(namespace)) => State::Unpublished { namespace: namespace.to_owned(), is_stale },
            _ if has_gate => State::Standby,
            (Some(seen), _) => State::Published { allows_writes: seen.allows_writes(now), role: seen.role },
            (None, None) => State::NoGate,
        }
    }
}

/// Reads the cluster's role. Returns a background task that keeps [`Hub::writable`] current.
pub async fn start(hub: &Hub, args: &RoleArgs) -> impl Future<Output = ()> {
    let mut log = StateLog::default();
    let mut current = None;
    if args.ignores_role() {
        hub.writable.send_replace(true);
    } else {
        let state = log.record(args.read(&hub.client).await).unwrap_or(State::Unreadable);
        apply(hub, &mut current, state);
    }
    async move {
        if args.ignores_role() {
            return pending().await;
        }
        let next_search = Cell::new(Instant::now());
        let read = || poll(&hub.client, args, &next_search);
        let never = role::follow(read, READ_INTERVAL, UNKNOWN_AFTER, |result| {
            if let Some(state) = result.map_or(Some(State::Unreadable), |result| log.record(result)) {
                apply(hub, &mut current, state);
            }
        });
        match never.await {}
    }
}

/// Like [`RoleArgs::read`], but looks for an optional role ConfigMap less often while there is none.
async fn poll(parent: &Client, args: &RoleArgs, next_search: &Cell<Instant>) -> Result<State, common_kube::Error> {
    let mut published = None;
    if Instant::now() >= next_search.get() {
        published = args.read_published(parent).await?;
        if published.is_none() && args.required_namespace().is_none() {
            next_search.set(Instant::now() + SEARCH_INTERVAL);
        }
    }
    Ok(args.classify(has_gate(parent).await?, published, Timestamp::now()))
}

async fn has_gate(parent: &Client) -> Result<bool, common_kube::Error> {
    let what = format!("read the gate {}/{}", gate::NAMESPACE, gate::NAME);
    Ok(common_kube::request("parent", &what, gate::read(parent.clone())).await?.is_some())
}

/// Passes a changed state on to the controllers, the metrics and the log.
fn apply(hub: &Hub, current: &mut Option<State>, state: State) {
    if current.as_ref() == Some(&state) {
        return;
    }
    let allowed = state.allows_writes();
    hub.writable.send_if_modified(|writable| std::mem::replace(writable, allowed) != allowed);
    hub.set_role_known(state.is_known());
    info!("{}; writing {}", state.describe(), if allowed { "all objects" } else { "only cluster-local objects" });
    *current = Some(state);
}
