//! The CAs of client certificates and of the front proxy, from `--client-ca-file` and from the cluster.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use common_http::ClientAuthorities;
use common_runtime::pem;
use common_text::causes;
use futures_util::StreamExt;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::watch_object;
use kube::{Api, Client};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};
use tracing::{info, warn};

const NAMESPACE: &str = "kube-system";
const CONFIG_MAP: &str = "extension-apiserver-authentication";

/// The time after the start during which requests wait for the first attempt to read the ConfigMap.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(5);
const FILE_INTERVAL: Duration = Duration::from_secs(10);

/// The CAs that the server trusts now.
pub struct Trust {
    file: Option<(PathBuf, Mutex<Arc<ClientAuthorities>>)>,
    client: Option<Client>,
    /// `None` until the first attempt to read the ConfigMap has ended.
    published: watch::Sender<Option<Arc<ClusterAuthConfig>>>,
    started: Instant,
}

/// An unusable `--client-ca-file`.
#[derive(Debug, thiserror::Error)]
#[error("cannot use --client-ca-file {}: {}", .0.display(), .1)]
pub struct ClientCaError(PathBuf, io::Error);

/// The client CA and front proxy settings that the cluster publishes in a ConfigMap.
#[derive(Debug, Default)]
pub(super) struct ClusterAuthConfig {
    pub clients: Option<ClientAuthorities>,
    pub front_proxy: Option<FrontProxy>,
}

/// The identity of the API server that forwards requests, and the headers in which it names the user.
#[derive(Debug)]
pub(super) struct FrontProxy {
    pub authorities: ClientAuthorities,
    /// The accepted common names; any if empty.
    pub allowed_names: Vec<String>,
    pub username_headers: Vec<String>,
    pub uid_headers: Vec<String>,
    pub group_headers: Vec<String>,
    pub extra_prefixes: Vec<String>,
}

impl Trust {
    /// Reads the file. The ConfigMap is read by [`Trust::follow`].
    pub fn new(file: Option<PathBuf>, client: Option<Client>) -> Result<Trust, ClientCaError> {
        let load = |file: PathBuf| match read(&file) {
            Ok(authorities) => Ok((file, Mutex::new(authorities))),
            Err(problem) => Err(ClientCaError(file, problem)),
        };
        let published = watch::Sender::new(client.is_none().then(Arc::default));
        Ok(Trust { file: file.map(load).transpose()?, client, published, started: Instant::now() })
    }

    /// Follows changes of the file and the ConfigMap. While one cannot be read, its last content stays in use.
    pub async fn follow(&self) {
        tokio::join!(self.follow_file(), self.follow_config_map());
    }

    /// The CAs in `--client-ca-file`.
    pub(super) fn client_ca_file(&self) -> Option<Arc<ClientAuthorities>> {
        self.file.as_ref().map(|(_, loaded)| Arc::clone(&loaded.lock().unwrap_or_else(PoisonError::into_inner)))
    }

    /// The content of the ConfigMap; empty if it has never been read.
    pub(super) async fn published(&self) -> Arc<ClusterAuthConfig> {
        let mut receiver = self.published.subscribe();
        let _ = timeout_at(self.started + FIRST_READ_TIMEOUT, receiver.wait_for(Option::is_some)).await;
        self.published.borrow().clone().unwrap_or_default()
    }

    async fn follow_file(&self) {
        let Some((file, loaded)) = &self.file else { return };
        let mut failed = false;
        loop {
            sleep(FILE_INTERVAL).await;
            match read(file) {
                Ok(authorities) => {
                    *loaded.lock().unwrap_or_else(PoisonError::into_inner) = authorities;
                    failed = false;
                }
                Err(error) if !std::mem::replace(&mut failed, true) => {
                    warn!(error = error.to_string(), "cannot read --client-ca-file again; keeping its old content");
                }
                Err(_) => {}
            }
        }
    }

    async fn follow_config_map(&self) {
        let Some(client) = &self.client else { return };
        let api = Api::<ConfigMap>::namespaced(client.clone(), NAMESPACE);
        let mut versions = watch_object(api, CONFIG_MAP).default_backoff().boxed();
        let mut failed = false;
        while let Some(version) = versions.next().await {
            match version {
                Ok(config_map) => {
                    let published =
                        ClusterAuthConfig::parse(&config_map.and_then(|found| found.data).unwrap_or_default());
                    let client_ca = published.clients.is_some();
                    let front_proxy = published.front_proxy.is_some();
                    info!(client_ca, front_proxy, "read the ConfigMap {NAMESPACE}/{CONFIG_MAP}");
                    self.published.send_replace(Some(Arc::new(published)));
                    failed = false;
                }
                Err(error) if !std::mem::replace(&mut failed, true) => {
                    warn!(
                        error = ?causes(&error),
                        "cannot watch the ConfigMap {NAMESPACE}/{CONFIG_MAP}; check the API server and the role \
                         {CONFIG_MAP}-reader"
                    );
                    self.published.send_modify(|published| _ = published.get_or_insert_default());
                }
                Err(_) => {}
            }
        }
    }
}

impl ClusterAuthConfig {
    /// Parses the ConfigMap. A malformed entry disables only its authentication method.
    fn parse(data: &BTreeMap<String, String>) -> ClusterAuthConfig {
        let authorities = |key| ClientAuthorities::from_pem(data.get(key)?).ok();
        let list = |key: &str| match data.get(&format!("requestheader-{key}")).filter(|text| !text.is_empty()) {
            Some(text) => serde_json::from_str::<Option<Vec<String>>>(text).ok().map(Option::unwrap_or_default),
            None => Some(Vec::new()),
        };
        let front_proxy = || {
            Some(FrontProxy {
                authorities: authorities("requestheader-client-ca-file")?,
                allowed_names: list("allowed-names")?,
                username_headers: list("username-headers")?,
                uid_headers: list("uid-headers")?,
                group_headers: list("group-headers")?,
                extra_prefixes: list("extra-headers-prefix")?,
            })
        };
        ClusterAuthConfig { clients: authorities("client-ca-file"), front_proxy: front_proxy() }
    }
}

fn read(file: &Path) -> io::Result<Arc<ClientAuthorities>> {
    let text = pem::read(file)?;
    ClientAuthorities::from_pem(&text).map(Arc::new).map_err(io::Error::other)
}
