//! Deploys this cluster's Descriptions and HelmReleases, or gives the hub a token so that it can.

use std::time::{Duration, Instant};

use common_kube::{Cluster, request};
use common_runtime::retry::{Backoff, jitter};
use etcd_sync_fleet_api::apps::hub_deploys;
use etcd_sync_fleet_api::cluster::SyncMode;
use etcd_sync_fleet_api::{ManagedCluster, MetadataOf, StateLog, local};
use etcd_sync_fleet_core::names::{DEPLOYER_SECRET, FIELD_MANAGER};
use etcd_sync_fleet_deployer::{Access, Children, Deployer, Error, Helm, HelmArgs, Target, Targets, dial_directly};
use futures_util::future::join;
use http::Uri;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, Client};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::context::Session;

/// The service account that has the rights to deploy, in the agent's namespace.
const ACCOUNT: &str = "etcd-sync-deployer";
/// The deployer token's lifetime. Renewal after a quarter of it leaves time for the longest upgrade and rollback.
const TOKEN_LIFETIME: Duration = Duration::from_hours(4);
/// The time between two checks of the sync mode and the uploaded token.
const INTERVAL: Duration = Duration::from_secs(30);

type Secrets = Api<MetadataOf<Secret>>;

/// The deployer's service account in the child.
#[derive(Clone)]
pub struct Account {
    pub child: Cluster,
    pub namespace: String,
}

/// Deploys in pull mode, or uploads a token for the hub in push mode, according to the ManagedCluster's sync mode.
/// `app_pusher` is the feature gate. Never returns.
pub async fn run(args: &HelmArgs, app_pusher: bool, account: Account, session: Session) {
    let (sender, targets) = watch::channel(Targets::new());
    let deployer = Deployer {
        parent: renewing_client(session.clone()),
        namespace: Some(session.namespace.clone()),
        component: "clusternet-agent",
        targets,
        children: account.clone(),
        helm: Helm::new(args),
    };
    join(deployer.run(), SyncModeController { app_pusher, account, session, targets: sender, renewal: None }.follow())
        .await;
}

/// Selects whether the hub (push) or this agent (pull) deploys applications.
struct SyncModeController {
    app_pusher: bool,
    account: Account,
    session: Session,
    targets: watch::Sender<Targets>,
    /// The uploaded token, and the time to replace it.
    renewal: Option<(String, Instant)>,
}

impl SyncModeController {
    async fn follow(mut self) {
        let mut log = StateLog::default();
        let mut backoff = Backoff::exponential(Duration::from_millis(500), INTERVAL);
        loop {
            if log.record(self.update().await) == Some(true) {
                backoff.reset();
                sleep(jitter(INTERVAL)).await;
            } else {
                sleep(backoff.next_pause()).await;
            }
        }
    }

    /// Applies the current sync mode, and returns whether the hub or the agent now deploys. The agent starts only once
    /// the ManagedCluster shows that the hub no longer pushes.
    async fn update(&mut self) -> Result<bool, Error> {
        let Session { namespace, cluster_id, .. } = &self.session;
        let clusters = Api::<ManagedCluster>::namespaced(self.session.parent(), namespace);
        let clusters = request("parent", "read the sync mode", clusters.list(&ListParams::default())).await?;
        let cluster = clusters.into_iter().find(|cluster| cluster.spec.cluster_id == *cluster_id);
        let Some(cluster) = cluster else { return Ok(false) };
        let hub_pushes = self.app_pusher && cluster.spec.sync_mode != SyncMode::Pull;
        let agent_pulls = !hub_pushes && hub_deploys(&cluster) == Some(false);
        let target =
            agent_pulls.then(|| (namespace.clone(), Target { labels: self.session.labels(), has_tunnel: false }));
        self.targets.send_if_modified(|targets| std::mem::replace(targets, Targets::from_iter(target)) != *targets);

        let secrets = Secrets::namespaced(self.session.parent(), namespace);
        if hub_pushes {
            self.upload(&secrets, cluster).await?;
        } else {
            delete_uploaded_token(&secrets).await?;
        }
        Ok(hub_pushes || agent_pulls)
    }

    async fn upload(&mut self, secrets: &Secrets, cluster: ManagedCluster) -> Result<(), Error> {
        let renewal = match self.renewal.take().filter(|(_, due)| Instant::now() < *due) {
            Some(renewal) => renewal,
            None => self.account.token().await.map(|(token, lifetime)| (token, Instant::now() + lifetime / 4))?,
        };
        let (token, _) = self.renewal.insert(renewal);
        let url = cluster.status.and_then(|status| status.apiserver_url).unwrap_or_default();
        let secret = Patch::Apply(json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": DEPLOYER_SECRET, "labels": self.session.labels()},
            "data": {
                "token": ByteString(token.clone().into()), "apiserver-advertise-url": ByteString(url.into()),
                "ca.crt": ByteString(local::ca_certificates(&self.account.child).unwrap_or_default()),
            },
        }));
        let params = PatchParams::apply(FIELD_MANAGER).force();
        let what = "upload the deployer's token";
        let Err(error) = request("parent", what, secrets.patch(DEPLOYER_SECRET, &params, &secret)).await else {
            return Ok(());
        };
        if error.status() == Some(403) && request("parent", what, secrets.get_opt(DEPLOYER_SECRET)).await?.is_none() {
            return Err(Error::Unavailable(format!(
                "waiting for the hub to create the Secret {DEPLOYER_SECRET}; if this lasts, check the hub's log"
            )));
        }
        Err(error.into())
    }
}

impl Account {
    /// A new token with its lifetime, which the API server may have shortened.
    async fn token(&self) -> Result<(String, Duration), Error> {
        Ok(local::request_token(&self.child, &self.namespace, ACCOUNT, TOKEN_LIFETIME).await?)
    }
}

impl Children for Account {
    async fn access(&self, _: &str) -> Result<Access, Error> {
        let server = self.child.access();
        let url = server.url().parse::<Uri>().ok().filter(|url| url.scheme_str() == Some("https"));
        let url = url.ok_or_else(|| Error::Unavailable("the agent's kubeconfig needs an HTTPS server".into()))?;
        Ok(Access {
            url: server.url().to_owned(),
            server_name: server.server_name().map(str::to_owned),
            authorities: local::ca_certificates(&self.child),
            token: self.token().await?.0,
            dial: dial_directly(url.host().unwrap_or_default(), url.port_u16().unwrap_or(443)),
        })
    }
}

/// Deletes an uploaded token. A Secret that an administrator created, for example for the catalog, stays.
///
/// An upload overwrites the token in such a Secret, which then counts as uploaded.
async fn delete_uploaded_token(secrets: &Secrets) -> Result<(), Error> {
    let what = "withdraw the deployer's token";
    let secret = request("parent", what, secrets.get_opt(DEPLOYER_SECRET)).await?;
    if secret.is_some_and(|secret| secret.managers.iter().any(|manager| manager == FIELD_MANAGER)) {
        request("parent", what, secrets.delete(DEPLOYER_SECRET, &DeleteParams::default())).await?;
    }
    Ok(())
}

/// A client of the parent that sends each request with the current token, so that a renewal interrupts no deployment.
fn renewing_client(session: Session) -> Client {
    let namespace = session.namespace.clone();
    let service = tower::service_fn(move |request| {
        let client = session.parent();
        async move { client.send(request).await }
    });
    Client::new(service, namespace)
}
