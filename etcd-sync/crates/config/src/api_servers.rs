//! Connection settings of both clusters' API servers.

use std::path::PathBuf;

use common_kube::{ApiServer, Cluster, Error};
use common_net::Proxy;
use common_runtime::config::{ConfigError, Environment};

use crate::args::KubernetesArgs;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiServers {
    pub primary: Option<ApiServer>,
    pub standby: Option<ApiServer>,
    /// A kubeconfig of the standby; the failover commands prefer it.
    pub standby_kubeconfig: Option<PathBuf>,
}

impl ApiServers {
    /// Creates the standby's client from --standby-kubeconfig, --standby-api-server or the in-cluster settings, in that
    /// order. Does not connect.
    pub async fn standby_cluster(&self) -> Result<Option<Cluster>, Error> {
        match (&self.standby_kubeconfig, &self.standby) {
            (Some(file), _) => Cluster::from_kubeconfig_with_timeout("standby".into(), file).await.map(Some),
            (None, Some(server)) => Cluster::from_server("standby", server).map(Some),
            (None, None) => Ok(None),
        }
    }

    /// Creates the primary's client if --active-cluster-vip is set. Does not connect.
    pub fn primary_cluster(&self) -> Result<Option<Cluster>, Error> {
        self.primary.as_ref().map(|server| Cluster::from_server("primary", server)).transpose()
    }

    /// Swaps the clusters. The kubeconfig is dropped: it would name the primary, which commands do not modify.
    pub fn reversed(self) -> ApiServers {
        ApiServers { primary: self.standby, standby: self.primary, standby_kubeconfig: None }
    }

    /// The settings for the synchronizer. The kubeconfig is used only if the standby's API server is not otherwise
    /// known, because the file may be meant for operators.
    pub fn for_daemon(&self) -> ApiServers {
        if self.standby.is_some() { self.for_pod() } else { self.clone() }
    }

    /// The settings without the kubeconfig, which exists only on the operators' machines.
    pub fn for_pod(&self) -> ApiServers {
        ApiServers { standby_kubeconfig: None, ..self.clone() }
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
        standby_kubeconfig: args.standby_kubeconfig,
    })
}
