//! Connection settings of both clusters' API servers.

use std::path::{Path, PathBuf};

use common_kube::{ApiServer, Cluster, Error};
use common_net::Proxy;
use common_runtime::config::{ConfigError, Environment};
use etcd_sync_core::link::side::Side;

use crate::args::KubernetesArgs;

/// The settings of each cluster, by its current role.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiServers {
    pub primary: Option<ApiServer>,
    pub standby: Option<ApiServer>,
    /// The file of `--standby-kubeconfig`, while its cluster is the primary.
    pub primary_kubeconfig: Option<PathBuf>,
    /// The file of `--standby-kubeconfig`, while its cluster is the standby.
    pub standby_kubeconfig: Option<PathBuf>,
}

impl ApiServers {
    /// Creates the standby's client, if it has settings. Does not connect.
    pub async fn standby_cluster(&self) -> Result<Option<Cluster>, Error> {
        cluster(Side::Standby, self.standby_kubeconfig.as_deref(), self.standby.as_ref()).await
    }

    /// Creates the primary's client, if it has settings. Does not connect.
    pub async fn primary_cluster(&self) -> Result<Option<Cluster>, Error> {
        cluster(Side::Primary, self.primary_kubeconfig.as_deref(), self.primary.as_ref()).await
    }

    /// Exchanges the roles. Every setting stays with its cluster.
    pub fn reversed(self) -> ApiServers {
        ApiServers {
            primary: self.standby,
            standby: self.primary,
            primary_kubeconfig: self.standby_kubeconfig,
            standby_kubeconfig: self.primary_kubeconfig,
        }
    }

    /// The settings for the synchronizer. The kubeconfig is used only if its cluster's API server is not otherwise
    /// known, because the file may be meant for operators.
    pub fn for_daemon(&self) -> ApiServers {
        ApiServers {
            primary_kubeconfig: self.primary_kubeconfig.clone().filter(|_| self.primary.is_none()),
            standby_kubeconfig: self.standby_kubeconfig.clone().filter(|_| self.standby.is_none()),
            ..self.clone()
        }
    }

    /// The settings without the kubeconfig, which exists only on the operators' machines.
    pub fn for_pod(&self) -> ApiServers {
        ApiServers { primary_kubeconfig: None, standby_kubeconfig: None, ..self.clone() }
    }
}

/// Creates a client from the kubeconfig, or else from the server's address.
async fn cluster(role: Side, kubeconfig: Option<&Path>, server: Option<&ApiServer>) -> Result<Option<Cluster>, Error> {
    match (kubeconfig, server) {
        (Some(file), _) => Cluster::from_kubeconfig_with_timeout(role.to_string(), file).await.map(Some),
        (None, Some(server)) => Cluster::from_server(role.name(), server).map(Some),
        (None, None) => Ok(None),
    }
}

/// Validates the flags. The standby defaults to the in-cluster API server.
pub(crate) fn api_servers(
    args: KubernetesArgs,
    primary_proxy: Option<Proxy>,
    environment: &Environment,
) -> Result<ApiServers, ConfigError> {
    let server = |flag: &'static str, url: Option<String>, files: [(&'static str, Option<PathBuf>); 2]| {
        let Some(url) = url else {
            let first_file_flag = files.into_iter().find(|(_, file)| file.is_some());
            return first_file_flag.map_or(Ok(None), |(given, _)| {
                Err(ConfigError::Requires { given: given.to_owned(), missing: flag.to_owned() })
            });
        };
        let [(_, token_file), (_, cacert)] = files;
        Ok(Some(ApiServer { url, token_file, cacert, flag: Some(flag), proxy: None }))
    };
    let primary = server(
        "active-cluster-vip",
        args.active_cluster_vip.map(|address| format!("https://{address}")),
        [
            ("active-cluster-token-file", args.active_cluster_token_file),
            ("active-cluster-cacert", args.active_cluster_cacert),
        ],
    )?;
    let standby = server(
        "standby-api-server",
        args.standby_api_server,
        [("standby-api-token-file", args.standby_api_token_file), ("standby-api-cacert", args.standby_api_cacert)],
    )?;
    Ok(ApiServers {
        primary: primary.map(|server| ApiServer { proxy: primary_proxy, ..server }),
        standby: standby.or_else(|| ApiServer::of_pod(environment)),
        primary_kubeconfig: None,
        standby_kubeconfig: args.standby_kubeconfig,
    })
}
