//! Reads the version and discovery data of an API server.

use std::collections::BTreeSet;

use anyhow::Result;
use common_kube::{Access, Cluster, Error as ClusterError};
use common_net::tls_error;
use common_text::causes;
use etcd_sync_core::link::side::{Direction, Side, Sides};
use kube::Client;

use crate::api_server::TIMEOUT;

/// The remedy if no client can be built from the flags and files.
pub const UNUSABLE_REMEDY: &str = "fix the named file, or use another one. If no CA file is set, the system's CA \
                            certificates are used";

/// The API server clients, which all checks share.
pub type ApiClients = Sides<ClientResult>;

/// An API server client, or `Ok(None)` if no address is configured.
pub type ClientResult = Result<Option<Cluster>, ClusterError>;

/// The version and discovery data of an API server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ApiFact {
    /// No address is configured.
    #[default]
    NotConfigured,
    Failed {
        why: String,
        fix: String,
    },
    Answered {
        /// Such as `v1.34.4`.
        version: String,
        /// Every served `apiVersion`. `None` if discovery failed.
        serves: Option<BTreeSet<String>>,
    },
}

/// Reads the Kubernetes version and the served API versions.
pub async fn read(cluster: ClientResult) -> ApiFact {
    let cluster = match cluster {
        Ok(Some(cluster)) => cluster,
        Ok(None) => return ApiFact::NotConfigured,
        Err(error) => return ApiFact::Failed { why: error.to_string(), fix: UNUSABLE_REMEDY.to_owned() },
    };
    let result = tokio::time::timeout(TIMEOUT, discover(&cluster)).await;
    match result.unwrap_or_else(|_| Err(anyhow::anyhow!("no answer within {TIMEOUT:?}"))) {
        Ok(fact) => fact,
        Err(error) => {
            let access = cluster.access();
            ApiFact::Failed {
                why: format!("{}: {}", access.url(), causes(error.as_ref())),
                fix: remedy(access, &error),
            }
        }
    }
}

async fn discover(cluster: &Cluster) -> Result<ApiFact> {
    let client = cluster.client();
    let version = client.apiserver_version().await?.git_version;
    // `/version` is public, but discovery needs authentication.
    let served_versions = served(&client).await.ok();
    Ok(ApiFact::Answered { version, serves: served_versions })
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
pub fn remedy(access: &Access, error: &anyhow::Error) -> String {
    let AccessSettings { address, token, cacert } = AccessSettings::of(access);
    let refused = matches!(error.downcast_ref::<kube::Error>(), Some(kube::Error::Api(status)) if matches!(status.code, 401 | 403));
    if refused {
        format!("check {token}: the API server rejects the credentials")
    } else if tls_error::is_server_certificate_refused(error.as_ref()) {
        format!(
            "check {cacert}. The CA must have signed the server's certificate, and that certificate must be valid \
             for this address"
        )
    } else {
        format!("check {address}, {token} and {cacert}. Replication continues without this API server")
    }
}
