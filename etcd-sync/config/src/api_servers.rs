//! How the flags, or the cluster around, say to reach the API servers.

use std::path::PathBuf;

use common_kube::ApiServer;
use common_net::Proxy;
use common_runtime::config::{ConfigError, Environment};
use etcd_sync_cluster::ApiServers;

use crate::args::KubernetesArgs;

/// What the flags say, and for the standby the cluster around.
pub(crate) fn api_servers(
    args: KubernetesArgs,
    primary_proxy: Option<Proxy>,
    environment: &Environment,
) -> Result<ApiServers, ConfigError> {
    let server = |flag: &'static str, url: Option<String>, files: [(&'static str, Option<PathBuf>); 2]| {
        let Some(url) = url else {
            let given = files.into_iter().find(|(_, file)| file.is_some());
            return given.map_or(Ok(None), |(given, _)| {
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
