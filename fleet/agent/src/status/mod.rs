//! Collects the child's state for its ManagedCluster.

mod capacity;
mod network;
mod nodes;

use std::time::Duration;

use anyhow::{Context, Result};
use common_kube::Cluster;
use common_runtime::flags::duration;
use etcd_sync_fleet_api::cluster::{ManagedClusterStatus, READY};
use etcd_sync_fleet_api::{Gates, StateLog, local, url};
use k8s_openapi::ByteString;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use tokio::sync::watch;
use tokio::time::sleep;

/// The flags of the status and the heartbeats.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Status")]
pub struct StatusArgs {
    /// Longest time between two writes of the status. A change is written at once
    #[arg(long, value_name = "DURATION", default_value = "3m", value_parser = duration("1s", "1h"))]
    pub cluster_status_update_frequency: Duration,
    /// Time between two reads of the cluster's state
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = duration("200ms", "1h"))]
    cluster_status_collect_frequency: Duration,
    /// Time between two renewals of the Lease in the parent
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration("200ms", "10s"))]
    pub cluster_heartbeat_frequency: Duration,
    /// URL of this cluster's API server, for a parent without a tunnel. Default: the URL that the agent uses
    #[arg(long, value_name = "URL", value_parser = url::https)]
    cluster_apiserver_url: Option<String>,
}

impl StatusArgs {
    /// The `host:port` of the URL in the status.
    pub fn api_server(&self, child: &Cluster) -> Result<String> {
        url::host_port(self.url(child))
            .context("the URL of the API server has no valid host; set --cluster-apiserver-url")
    }

    fn url<'a>(&'a self, child: &'a Cluster) -> &'a str {
        self.cluster_apiserver_url.as_deref().unwrap_or(child.access().url())
    }
}

/// Sends every change of the status to `latest`. The times in it are set when it is written. Never returns.
pub async fn collect(
    args: &StatusArgs,
    gates: Gates,
    child: &Cluster,
    latest: watch::Sender<Option<ManagedClusterStatus>>,
) {
    let client = child.client();
    let mut log = StateLog::default();
    let mut capacity = capacity::FreeCapacity::default();
    loop {
        let (version, healthz, livez, readyz, nodes, cluster_cidr, service_cidr) = tokio::join!(
            child.request("read its version", client.apiserver_version()),
            probe(child, "/healthz"),
            probe(child, "/livez"),
            probe(child, "/readyz"),
            nodes::status(child),
            network::cluster_cidr(child),
            network::service_cidr(child),
        );
        let (k8s_version, platform) = version.ok().map(|version| (version.git_version, version.platform)).unzip();
        let (of_nodes, free_capacity) = match log.record(nodes) {
            Some((status, schedulable)) => (status, capacity.measure(child, schedulable).await),
            None => Default::default(),
        };
        let status = ManagedClusterStatus {
            free_capacity,
            k8s_version,
            platform,
            agent_version: Some(concat!("v", env!("CARGO_PKG_VERSION")).to_owned()),
            apiserver_url: Some(args.url(child).to_owned()),
            ca_certificate: local::ca_certificates(child).map(ByteString),
            healthz: Some(healthz),
            livez: Some(livez),
            readyz: Some(readyz),
            app_pusher: Some(gates.app_pusher),
            use_socket: gates.socket_connection,
            cluster_cidr,
            service_cidr,
            conditions: vec![ready_condition(livez && readyz)],
            heartbeat_frequency_seconds: Some(args.cluster_status_update_frequency.as_secs() as i64),
            ..of_nodes
        };
        latest.send_if_modified(|latest| latest.replace(status) != *latest);
        sleep(args.cluster_status_collect_frequency).await;
    }
}

async fn probe(child: &Cluster, path: &'static str) -> bool {
    let mut request = http::Request::new(Vec::new().into());
    *request.uri_mut() = http::Uri::from_static(path);
    child.request(path, child.client().send(request)).await.is_ok_and(|response| response.status().is_success())
}

fn ready_condition(is_ready: bool) -> Condition {
    let (status, reason, message) = if is_ready {
        ("True", "ManagedClusterReady", "The API server passes /livez and /readyz.")
    } else {
        ("False", "ManagedClusterNotReady", "The API server fails /livez or /readyz.")
    };
    Condition {
        type_: READY.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        last_transition_time: Time(Timestamp::UNIX_EPOCH),
        observed_generation: None,
    }
}
