//! The client of one cluster.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use http::Uri;
use hyper_util::client::proxy::matcher::Matcher;
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::access::{Access, ApiServer, KubeconfigFile};
use crate::client::{build, client, config};
use crate::error::{ClientError, Error, request};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A client of a cluster's API server, with a display name.
#[derive(Clone)]
pub struct Cluster {
    name: String,
    client: Client,
    access: Access,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("name", &self.name).finish_non_exhaustive()
    }
}

impl Cluster {
    /// Creates a client for a server's address, without connecting.
    pub fn from_server(name: &str, server: &ApiServer) -> Result<Cluster, Error> {
        let client = client(server).map_err(|source| Error::Client { cluster: name.into(), source })?;
        Ok(Cluster { name: name.to_owned(), client, access: Access::Server(server.clone()) })
    }

    /// Creates a client for the current context of a kubeconfig, without connecting.
    pub async fn from_kubeconfig(name: impl Into<String>, file: &Path) -> Result<Cluster, Error> {
        let config = kubeconfig_settings(file).await?;
        let access = Access::Kubeconfig(KubeconfigFile::new(file, &config));
        let client = crate::retry::client(config).map_err(|error| bad_kubeconfig(file, error.into()))?;
        Ok(Cluster { name: name.into(), client, access })
    }

    /// Creates a client for one of the API servers behind this cluster's address. It has the same credentials, and expects
    /// a certificate for the same name.
    pub async fn at(&self, address: SocketAddr) -> Result<Cluster, Error> {
        let bad = |source| Error::Client { cluster: self.name.clone(), source };
        let redirect = |mut config: Config| -> Result<Config, ClientError> {
            let host = config.cluster_url.host().map(|host| host.trim_matches(['[', ']']).to_owned());
            config.tls_server_name = config.tls_server_name.or(host);
            config.cluster_url = format!("https://{address}").parse()?;
            Ok(config)
        };
        let client = match &self.access {
            Access::Server(server) => config(server).and_then(redirect).and_then(|config| build(server, config)),
            Access::Kubeconfig(file) => redirect(kubeconfig_settings(&file.file).await?).and_then(crate::retry::client),
        };
        Ok(Cluster { client: client.map_err(bad)?, ..self.clone() })
    }

    /// Like [`Cluster::from_kubeconfig`], with a timeout, because kube blocks the thread while it runs an exec
    /// credential plugin.
    pub async fn from_kubeconfig_with_timeout(name: String, file: &Path) -> Result<Cluster, Error> {
        let runtime = Handle::current();
        let path = file.to_owned();
        let read = spawn_blocking(move || runtime.block_on(Cluster::from_kubeconfig(name, &path)));
        timeout(CONNECT_TIMEOUT, read).await.ok().and_then(Result::ok).unwrap_or_else(|| {
            let source = format!("loading it timed out after {CONNECT_TIMEOUT:?}").into();
            Err(Error::Kubeconfig { file: file.to_owned(), source })
        })
    }

    /// The name in messages and plans.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn access(&self) -> &Access {
        &self.access
    }

    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Awaits one request, or a few that belong together, with a timeout. `what` completes "cannot …" in the error.
    pub async fn request<T>(
        &self,
        what: &str,
        response: impl Future<Output = Result<T, kube::Error>>,
    ) -> Result<T, Error> {
        request(&self.name, what, response).await
    }
}

/// The settings of the current context of a kubeconfig.
async fn kubeconfig_settings(file: &Path) -> Result<Config, Error> {
    let kubeconfig = crate::kubeconfig::read(file).map_err(|error| bad_kubeconfig(file, error))?;
    let named_proxy = named_proxy(&kubeconfig);
    let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await;
    let mut config = config.map_err(|error| bad_kubeconfig(file, error.into()))?;
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.cluster_url = with_scheme(&config).map_err(|problem| bad_kubeconfig(file, problem.into()))?;
    // Select the proxy here, because kube matches NO_PROXY against the proxy's address instead of the server's.
    config.proxy_url = named_proxy.or_else(|| shell_proxy(&config.cluster_url)).and_then(|url| url.parse().ok());
    Ok(config)
}

fn bad_kubeconfig(file: &Path, source: Box<dyn std::error::Error + Send + Sync>) -> Error {
    Error::Kubeconfig { file: file.to_owned(), source }
}

/// The server's URL. Like kubectl, it completes `host:port` with https if the kubeconfig has any TLS setting, and else with http.
fn with_scheme(config: &Config) -> Result<Uri, &'static str> {
    let url = &config.cluster_url;
    let user = &config.auth_info;
    let has_certificate = user.client_certificate.is_some() || user.client_certificate_data.is_some();
    let has_tls =
        config.root_cert.is_some() || config.root_cert_file.is_some() || config.accept_invalid_certs || has_certificate;
    match (url.scheme_str(), url.authority()) {
        (Some("http" | "https"), Some(_)) => Some(url.clone()),
        (None, Some(authority)) => format!("{}://{authority}", if has_tls { "https" } else { "http" }).parse().ok(),
        _ => None,
    }
    .ok_or("its `server` is not a URL like https://10.0.0.1:6443")
}

/// Reads `HTTPS_PROXY` like kubectl, which bypasses it for loopback addresses and hosts in `NO_PROXY`.
fn shell_proxy(server: &Uri) -> Option<String> {
    let host = server.host()?.trim_matches(['[', ']']);
    let is_here = host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
    Matcher::from_env().intercept(server).filter(|_| !is_here)?;
    let url = ["HTTPS_PROXY", "https_proxy"]
        .iter()
        .find_map(|name| std::env::var(name).ok().filter(|url| !url.is_empty()))?;
    Some(if url.contains("://") { url } else { format!("http://{url}") })
}

/// The `proxy-url` of the cluster of the current context.
fn named_proxy(kubeconfig: &Kubeconfig) -> Option<String> {
    let current = kubeconfig.current_context.as_ref();
    let context = kubeconfig.contexts.iter().find(|context| Some(&context.name) == current);
    let cluster = context.and_then(|context| Some(&context.context.as_ref()?.cluster));
    let found = kubeconfig.clusters.iter().find(|found| Some(&found.name) == cluster);
    found.and_then(|found| found.cluster.as_ref()?.proxy_url.clone()).filter(|url| !url.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn kubeconfig_parse_error_does_not_quote_the_file() {
        let file = std::env::temp_dir().join(format!("etcd-sync-kubeconfig-{}", std::process::id()));
        let broken = "apiVersion: v1\nkind: Config\nusers:\n- name: x\n  user:";
        for text in ["s3cr3t".to_owned(), format!("{broken} s3cr3t"), format!("{broken} {{token: [s3cr3t]}}")] {
            std::fs::write(&file, &text).unwrap();
            let error = Cluster::from_kubeconfig("x", &file).await.unwrap_err();
            let text = format!("{error} {error:?}");
            assert!(text.contains("it is not a valid kubeconfig (line ") && !text.contains("s3cr3t"), "{text}");
        }
        std::fs::remove_file(&file).unwrap();
    }
}
