//! Reads the version and discovery data of an API server.

use std::collections::BTreeSet;
use std::time::Duration;

use common_kube::{Access, Cluster, Error as ClusterError};
use common_net::tls_error;
use common_text::causes;
use etcd_sync_core::link::side::{Direction, Side, Sides};
use etcd_sync_model::findings::Unreadable;
use etcd_sync_model::read_error::ReadError;
use kube::Client;

use crate::api_server::TIMEOUT;
use crate::read::read_within;

/// The API server clients, which all checks share.
pub type ApiClients = Sides<ClientResult>;

/// An API server client, or `Ok(None)` if no address is configured.
pub type ClientResult = Result<Option<Cluster>, ClusterError>;

/// The version and discovery data of an API server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Discovery {
    /// Such as `v1.34.4`.
    pub version: String,
    /// Every served `apiVersion`. Only the standby's are read.
    pub served: BTreeSet<String>,
}

pub async fn discover(cluster: &Cluster, side: Side) -> Result<Discovery, Unreadable> {
    let client = cluster.client();
    let read = async {
        let version = client.apiserver_version().await?.git_version;
        let served = if side == Side::Standby { served(&client).await? } else { BTreeSet::new() };
        Ok(Discovery { version, served })
    };
    query(cluster, TIMEOUT, read).await
}

/// Sends requests to an API server. A failure has the server's address and a remedy.
pub async fn query<T>(
    cluster: &Cluster,
    limit: Duration,
    requests: impl Future<Output = Result<T, kube::Error>>,
) -> Result<T, Unreadable> {
    let access = cluster.access();
    let (why, fix) = match read_within(limit, async { Ok::<_, ReadError>(requests.await) }).await {
        Ok(Ok(answer)) => return Ok(answer),
        Ok(Err(error)) => (causes(&error), remedy(access, Some(&error))),
        Err(timeout) => (timeout.to_string(), remedy(access, None)),
    };
    Err(Unreadable::with_fix(ReadError::Failed(format!("{}: {why}", access.url())), fix))
}

/// Describes a client that cannot be built from the flags and files.
pub fn unusable(error: &ClusterError) -> Unreadable {
    let fix = "fix the named file, or use another one. If no CA file is set, the system's CA certificates are used";
    Unreadable::with_fix(ReadError::Failed(error.to_string()), fix)
}

async fn served(client: &Client) -> Result<BTreeSet<String>, kube::Error> {
    let (core, groups) = tokio::try_join!(client.list_core_api_versions(), client.list_api_groups())?;
    let grouped = groups.groups.into_iter().flat_map(|group| group.versions).map(|version| version.group_version);
    Ok(core.versions.into_iter().chain(grouped).collect())
}

/// The names of the settings with which an API server is reached, for messages.
#[derive(Clone, Copy, Debug)]
pub struct AccessSettings {
    pub address: &'static str,
    pub token: &'static str,
    pub cacert: &'static str,
}

impl AccessSettings {
    pub fn of(access: &Access) -> AccessSettings {
        let (address, token, cacert) = match access {
            Access::Kubeconfig(_) => (
                "the server of --standby-kubeconfig",
                "the user of --standby-kubeconfig",
                "the CA certificates of --standby-kubeconfig",
            ),
            Access::Server(server) => match server.flag {
                Some("active-cluster-vip") => {
                    ("--primary-api-server", "--primary-api-token-file", "--primary-api-cacert")
                }
                Some(_) => ("--standby-api-server", "--standby-api-token-file", "--standby-api-cacert"),
                None => ("the pod's network", "the service account's token", "the service account's ca.crt"),
            },
        };
        AccessSettings { address, token, cacert }
    }
}

/// The flags that can set the address of the API server of the cluster with `role`.
pub fn address_flags(direction: Direction, role: Side) -> &'static str {
    match direction.configured_side(role) {
        Side::Primary => "--primary-api-server",
        Side::Standby => "--standby-kubeconfig, or --standby-api-server",
    }
}

/// The remedy for a failed request to an API server.
fn remedy(access: &Access, error: Option<&kube::Error>) -> String {
    let AccessSettings { address, token, cacert } = AccessSettings::of(access);
    if matches!(error, Some(kube::Error::Api(status)) if matches!(status.code, 401 | 403)) {
        format!("check {token}: the API server rejects the credentials")
    } else if error.is_some_and(|error| tls_error::is_server_certificate_refused(error)) {
        format!(
            "check {cacert}. The CA must have signed the server's certificate, and that certificate must be valid \
             for this address"
        )
    } else {
        format!("check {address}, {token} and {cacert}. Replication continues without this API server")
    }
}
