//! Keeps a ClusterResourceSet in each namespace that has a provisioned Cluster.

use std::collections::BTreeMap;
use std::future::pending;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, anyhow};
use common_runtime::retry::Backoff;
use etcd_sync_fleet_api::StateLog;
use tokio::time::{Instant, sleep};
use tracing::info;

use super::management::Management;
use super::objects;
use super::settings::Settings;
use crate::context::Hub;

/// The time between two lists of the Clusters. Provisioning takes minutes, so a watch would gain little.
const INTERVAL: Duration = Duration::from_secs(10);
/// The time after which the same objects are applied again, to undo edits.
const RESYNC: Duration = Duration::from_secs(300);

/// The flags of the Cluster API controller.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "cluster_api")]
pub struct Args {
    /// Kubeconfig of a Cluster API management cluster, which then installs the agent in its clusters
    #[arg(long, value_name = "FILE", help_heading = "Distribution", hide_short_help = true)]
    cluster_api_kubeconfig: Option<PathBuf>,
}

impl Args {
    /// Refuses a kubeconfig that cannot be used. No request is sent, because the management cluster may be down.
    pub async fn validate(&self) -> Result<()> {
        let Some(file) = &self.cluster_api_kubeconfig else { return Ok(()) };
        Management::connect(file).await.map(drop).map_err(|error| anyhow!("--cluster-api-kubeconfig: {error}"))
    }
}

/// Runs the Cluster API controller whenever the cluster's role allows writes. Never returns.
pub async fn run(args: &Args, hub: &Hub) {
    let Some(file) = &args.cluster_api_kubeconfig else { return pending().await };
    hub.while_writable(async || run_controller(file).await).await;
}

/// The outcome of the last write to a namespace.
#[derive(Default)]
struct Namespace {
    applied: Option<(Settings, Instant)>,
    log: StateLog,
}

async fn run_controller(file: &Path) {
    let mut namespaces = BTreeMap::new();
    let mut log = StateLog::default();
    let mut backoff = Backoff::exponential(Duration::from_millis(500), INTERVAL);
    loop {
        if log.record(reconcile(file, &mut namespaces).await).is_some() {
            backoff.reset();
            sleep(INTERVAL).await;
        } else {
            sleep(backoff.next_pause()).await;
        }
    }
}

/// Reads the kubeconfig and the API versions each time, to follow new credentials and upgrades of Cluster API.
async fn reconcile(file: &Path, namespaces: &mut BTreeMap<String, Namespace>) -> Result<()> {
    let management = Management::connect(file).await?;
    let provisioned = management.provisioned_namespaces().await?;
    let set_version = management.preferred_version(objects::ADDONS_GROUP).await?;
    let settings = management.settings().await?;
    let objects = objects::render(&settings, &set_version);
    namespaces.retain(|name, _| provisioned.contains(name));
    for name in provisioned {
        let Namespace { applied, log } = namespaces.entry(name.clone()).or_default();
        let applied_at = applied.as_ref().filter(|(old, _)| *old == settings).map(|(_, at)| *at);
        if applied_at.is_some_and(|at| at.elapsed() < RESYNC) {
            continue;
        }
        *applied = log.record(management.apply(&name, &objects).await).map(|()| (settings.clone(), Instant::now()));
        if applied.is_some() && applied_at.is_none() {
            info!(namespace = ?name, "applied the agent's ClusterResourceSet");
        }
    }
    Ok(())
}
