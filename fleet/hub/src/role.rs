//! Decides from the role ConfigMap whether the hub may write synchronized objects.

use std::time::Duration;

use common_kube::role::{self, Observation};
use etcd_sync_fleet_api::{StateLog, flags};
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::info;

use crate::context::Hub;

/// The polling interval for the role. A watch could stall during a promotion.
const READ_INTERVAL: Duration = Duration::from_millis(500);
const DETECTION_INTERVAL: Duration = Duration::from_secs(5);
/// The namespaces searched for the role ConfigMap. In any other namespace, a tenant could forge the ConfigMap and stop
/// the hub's writes.
const NAMESPACES: [&str; 2] = ["clusterpedia-system", "cpaas-system"];

/// The flags of a hub in a pair.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Role")]
pub struct RoleArgs {
    /// Where to read the cluster's role.
    ///
    /// Default: configmap if --role-namespace or --peer-cluster-id is set, or once the ConfigMap etcd-sync-role
    /// exists in clusterpedia-system or cpaas-system.
    #[arg(long, value_name = "SOURCE")]
    role_from: Option<RoleFrom>,
    /// Namespace of the catalog, which publishes the ConfigMap etcd-sync-role.
    ///
    /// Default: clusterpedia-system.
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
    /// Write only while the ConfigMap etcd-sync-role allows it
    Configmap,
    /// The cluster is not part of a pair
    None,
}

/// The role ConfigMap has no recent role.
#[derive(Debug, thiserror::Error)]
#[error(
    "the role in the ConfigMap {namespace}/{} is {}; check that the catalog runs there",
    role::NAME,
    if *is_stale { "stale" } else { "missing" }
)]
pub struct UnknownRole {
    namespace: String,
    is_stale: bool,
}

impl RoleArgs {
    /// The namespace of the role ConfigMap; `None` if the flags name no pair.
    pub fn namespace(&self) -> Option<&str> {
        let is_implied = self.role_namespace.is_some() || self.peer_cluster_id.is_some();
        let is_pair = self.role_from.map_or(is_implied, |source| source == RoleFrom::Configmap);
        is_pair.then(|| self.role_namespace.as_deref().unwrap_or(NAMESPACES[0]))
    }

    /// Returns the role ConfigMap's namespace from the flags, or else searches `NAMESPACES`. The newest role wins,
    /// because a catalog that moves leaves a stale ConfigMap behind.
    pub async fn find_namespace(&self, parent: &Client) -> Result<Option<&str>, common_kube::Error> {
        if self.namespace().is_some() || self.role_from.is_some() {
            return Ok(self.namespace());
        }
        let mut newest = None;
        for namespace in NAMESPACES {
            newest = newest.max(read(parent, namespace).await?.map(|seen| (seen.observed_at, namespace)));
        }
        Ok(newest.map(|(_, namespace)| namespace))
    }
}

/// Detects whether the cluster is in a pair. Returns a background task that keeps [`Hub::writable`] current.
pub async fn start(hub: &Hub, args: &RoleArgs) -> impl Future<Output = ()> {
    let mut log = StateLog::default();
    let mut namespace = log.record(detect_role_namespace(hub, args).await).flatten();
    async move {
        loop {
            if let Some(namespace) = namespace {
                return follow(hub, namespace).await;
            }
            sleep(DETECTION_INTERVAL).await;
            namespace = log.record(detect_role_namespace(hub, args).await).flatten();
        }
    }
}

/// Names the role, or the reason why it is unknown.
pub fn describe(seen: Option<&Observation>, namespace: &str) -> Result<String, UnknownRole> {
    match seen {
        Some(seen) if seen.is_recent(Timestamp::now()) => Ok(format!("the cluster's role is {:?}", seen.role)),
        _ => Err(UnknownRole { namespace: namespace.to_owned(), is_stale: seen.is_some() }),
    }
}

/// Returns the namespace of the role ConfigMap. If there is none, allows writes, because the catalog publishes that
/// ConfigMap only in a pair of clusters.
async fn detect_role_namespace<'a>(hub: &Hub, args: &'a RoleArgs) -> Result<Option<&'a str>, common_kube::Error> {
    let found = args.find_namespace(&hub.client).await?;
    match found {
        Some(namespace) if args.namespace().is_none() => {
            info!("found the ConfigMap {namespace}/{}; outside a pair, set --role-from=none", role::NAME);
        }
        Some(_) => {}
        None => _ = hub.writable.send_if_modified(|writable| !std::mem::replace(writable, true)),
    }
    Ok(found)
}

async fn read(parent: &Client, namespace: &str) -> Result<Option<Observation>, common_kube::Error> {
    let what = format!("read the ConfigMap {namespace}/{}", role::NAME);
    common_kube::request("parent", &what, role::read(parent.clone(), namespace)).await
}

async fn follow(hub: &Hub, namespace: &str) {
    let (sender, mut latest) = watch::channel(None);
    let mut log = StateLog::default();
    let read_role = || read(&hub.client, namespace);
    let poll = role::follow(read_role, READ_INTERVAL, role::AGE_MAX, |result| {
        if let Some(seen) = result.and_then(|result| log.record(result)) {
            sender.send_replace(seen);
        }
    });
    // Evaluate separately from polling, so that the role expires even if a read hangs.
    let evaluate = async {
        let mut last_logged = None;
        loop {
            let _ = timeout(READ_INTERVAL, latest.changed()).await;
            let seen = latest.borrow().clone();
            let writes_allowed = seen.as_ref().is_some_and(|seen| seen.allows_writes(Timestamp::now()));
            hub.writable.send_if_modified(|writable| std::mem::replace(writable, writes_allowed) != writes_allowed);
            let state = describe(seen.as_ref(), namespace);
            hub.set_role_known(state.is_ok());
            let state = state.unwrap_or_else(|error| error.to_string());
            if last_logged.as_ref() != Some(&state) {
                info!("{state}; writing {}", if writes_allowed { "all objects" } else { "only cluster-local objects" });
                last_logged = Some(state);
            }
        }
    };
    tokio::select! {
        never = poll => match never {},
        () = evaluate => {}
    }
}
