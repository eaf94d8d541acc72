//! Reconciles one ClusterRegistrationRequest by approving, denying or deferring it, or renewing its token.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::Result;
use common_kube::Cluster;
use common_runtime::retry::{Backoff, jitter};
use common_runtime::{clock, lock};
use etcd_sync_fleet_api::key::PublicKey;
use etcd_sync_fleet_api::request::{RequestResult, RequestStatus};
use etcd_sync_fleet_api::{ClusterRegistrationRequest as Request, ManagedCluster, StateLog, local};
use etcd_sync_fleet_core::names;
use etcd_sync_fleet_core::registration::hub::{Decision, RegistrationState, decide};
use etcd_sync_fleet_core::registration::token::IssuedToken;
use etcd_sync_fleet_core::registration::{Denial, Phase};
use k8s_openapi::ByteString;
use kube::api::ListParams;
use kube::runtime::controller::Action;
use kube::runtime::reflector::Store;
use kube::{Api, ResourceExt};
use tokio::sync::RwLock;
use tracing::{info, warn};

use super::access::Access;
use super::args::RegistrationArgs;
use super::provision::Provision;
use super::requests::{Requests, await_cache};
use crate::context::Hub;

/// Every request is examined again after about this time.
const RESYNC: Duration = Duration::from_secs(60);
/// A denied request is deleted after this time, so that its agent can try again.
const DENIED_RETENTION: Duration = Duration::from_secs(10 * 60);
const RETRY_FIRST: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(15);

/// The registration controller's state. Recreated when the leader or the cluster's role changes.
pub struct Reconciler {
    args: RegistrationArgs,
    hub: Hub,
    requests: Requests,
    /// Renewals share this lock. All other decisions hold it exclusively, because they depend on other requests.
    admission: RwLock<()>,
    progress: Mutex<HashMap<String, Progress>>,
}

/// The state of one request between two reconciliations.
#[derive(Default)]
struct Progress {
    uid: Option<String>,
    issued: Option<IssuedToken>,
    denied_at: Option<Instant>,
    backoff: Option<Backoff>,
    log: StateLog,
}

impl Reconciler {
    pub fn new(args: RegistrationArgs, hub: Hub, parent: Cluster, store: Store<Request>) -> Reconciler {
        Reconciler {
            args,
            hub,
            requests: Requests { store, parent },
            admission: RwLock::default(),
            progress: Mutex::default(),
        }
    }

    /// Handles one request, and schedules the next attempt.
    pub async fn reconcile(&self, request: &Request) -> Action {
        if !self.hub.may_write(&request.spec.cluster_id) {
            return Action::await_change();
        }
        let name = request.name_any();
        let uid = request.uid();
        let previous_progress = self.take_progress(&name).filter(|earlier| earlier.uid == uid);
        let mut progress = previous_progress.unwrap_or(Progress { uid, ..Progress::default() });
        let pause = match self.advance(request, &mut progress).await {
            Ok(()) => {
                progress.backoff = None;
                progress.log.record_success();
                let renewal = progress.issued.and_then(|issued| issued.renew_in(clock::elapsed_ms(), false));
                renewal.unwrap_or(Duration::MAX).min(jitter(RESYNC))
            }
            Err(error) => {
                if !is_conflict(&error) {
                    progress.log.log_failure(format!("request {name}: {error}"));
                }
                progress.backoff.get_or_insert_with(|| Backoff::exponential(RETRY_FIRST, RETRY_MAX)).next_pause()
            }
        };
        lock(&self.progress).insert(name, progress);
        Action::requeue(pause)
    }

    /// Drops the state of a deleted request.
    pub fn forget(&self, name: &str) {
        self.take_progress(name);
    }

    fn take_progress(&self, name: &str) -> Option<Progress> {
        lock(&self.progress).remove(name)
    }

    async fn advance(&self, request: &Request, progress: &mut Progress) -> Result<()> {
        let id = &request.spec.cluster_id;
        let is_peer = self.hub.is_peer(id);
        let is_local = request.labels().contains_key(names::CLUSTER_LOCAL_LABEL);
        if is_peer != is_local && (is_peer || request.phase() == Phase::Approved) {
            return self.requests.set_cluster_local(request, is_peer).await;
        }
        let admission_guard = self.admission.read().await;
        let cluster = self.hub.cluster(id);
        match self.decide(request, cluster.as_deref()) {
            Decision::Ignore if progress.denied_at.get_or_insert_with(Instant::now).elapsed() >= DENIED_RETENTION => {
                self.requests.delete(request).await
            }
            Decision::Ignore => Ok(()),
            Decision::Wait { registered_key }
                if request.summary().message == pending_message(request, registered_key.as_deref()) =>
            {
                Ok(())
            }
            Decision::Maintain => {
                let is_silent = cluster.as_ref().is_some_and(|cluster| cluster.is_silent());
                if progress.issued.and_then(|issued| issued.renew_in(clock::elapsed_ms(), is_silent)).is_none() {
                    progress.issued = Some(self.register(request, cluster.as_deref(), &[]).await?);
                }
                Ok(())
            }
            _ => {
                drop(admission_guard);
                self.admit(request, progress).await
            }
        }
    }

    /// Registers, denies or defers a request under the exclusive lock. Reads the ManagedCluster from the API server,
    /// because the cache may be stale.
    async fn admit(&self, request: &Request, progress: &mut Progress) -> Result<()> {
        let _exclusive = self.admission.write().await;
        if self.requests.get(&request.name_any()).as_deref() != Some(request) {
            return Ok(());
        }
        let cluster = self.read_cluster(&request.spec.cluster_id).await?;
        let replaced = match self.decide(request, cluster.as_ref()) {
            Decision::Ignore => return Ok(()),
            Decision::Deny(denial) => return self.requests.deny(request, &denial).await,
            Decision::Wait { registered_key } => return self.mark_pending(request, registered_key.as_deref()).await,
            Decision::Register { replaced } => replaced,
            Decision::Maintain => Vec::new(),
        };
        progress.issued = None;
        match self.register(request, cluster.as_ref(), &replaced).await.map_err(anyhow::Error::downcast::<Denial>) {
            Ok(issued) => {
                info!(cluster = request.spec.cluster_id, key = request.summary().key, "registered a cluster");
                progress.issued = Some(issued);
                Ok(())
            }
            Err(Ok(denial)) => self.requests.deny(request, &denial).await,
            Err(Err(error)) => {
                if request.phase() != Phase::Approved && !is_conflict(&error) {
                    self.requests
                        .set_unapproved_status(request, Some(RequestResult::Failed), &error.to_string())
                        .await?;
                }
                Err(error)
            }
        }
    }

    fn decide(&self, request: &Request, cluster: Option<&ManagedCluster>) -> Decision {
        let id = &request.spec.cluster_id;
        let store = &self.requests.store;
        let approved = store.state_filter(|other| {
            other.spec.cluster_id == *id
                && other.metadata.name != request.metadata.name
                && other.phase() == Phase::Approved
        });
        let facts = RegistrationState {
            recorded_key: cluster
                .map(|cluster| PublicKey::of(cluster).map(|key| key.fingerprint()).unwrap_or_default()),
            approved: approved.iter().map(|other| other.summary()).collect(),
            clusters: self.hub.clusters().len(),
            pending: store.state_filter(|other| other.phase() == Phase::Pending).len(),
            is_peer: self.hub.is_peer(id),
        };
        decide(&request.summary(), &facts, &self.args.policy())
    }

    async fn read_cluster(&self, id: &str) -> Result<Option<ManagedCluster>> {
        let client = self.hub.client.clone();
        let all = ListParams::default();
        let (api, params): (Api<ManagedCluster>, _) = match self.hub.cluster(id).and_then(|cached| cached.namespace()) {
            Some(namespace) => (Api::namespaced(client, &namespace), all),
            None if names::is_cluster_id(id) => {
                (Api::all(client), all.labels(&format!("{}={id}", names::CLUSTER_ID_LABEL)))
            }
            None => return Ok(None),
        };
        let found = self.requests.parent.request("list ManagedClusters", api.list(&params)).await?;
        Ok(found.into_iter().find(|cluster| cluster.spec.cluster_id == id))
    }

    async fn mark_pending(&self, request: &Request, registered_key: Option<&str>) -> Result<()> {
        let message = pending_message(request, registered_key);
        if registered_key.is_some()
            && let Err(error) = self.requests.publish_key_change(request, &message).await
        {
            warn!("{error}");
        }
        self.requests.set_unapproved_status(request, None, &message).await?;
        info!(request = request.name_any(), "{message}");
        Ok(())
    }

    /// Creates or repairs all objects of a cluster, and issues a token.
    async fn register(
        &self,
        request: &Request,
        existing: Option<&ManagedCluster>,
        replaced: &[(String, Denial)],
    ) -> Result<IssuedToken> {
        let id = &request.spec.cluster_id;
        let parent = &self.requests.parent;
        // Test the key by encrypting with it, because the right length does not make it valid.
        let key = PublicKey::of(request).filter(|key| key.encrypt(id, "").is_ok()).ok_or(Denial::InvalidKey)?;
        let provision = Provision { parent, request, key: key.clone(), is_peer: self.hub.is_peer(id) };
        let namespace = provision.namespace(existing).await?;
        for (name, denial) in replaced {
            if let Some(other) = self.requests.get(name) {
                self.requests.deny(&other, denial).await?;
            }
        }
        let cluster = provision.cluster(&namespace.name_any(), existing).await?;
        let access = Access { parent, namespace: &namespace, cluster: &cluster, gates: self.hub.gates };
        access.grant(&key.fingerprint()).await?;
        await_cache(|| self.hub.user_name(id) == Some(cluster.user_name())).await?;
        let at_ms = clock::elapsed_ms();
        let account = cluster.service_account();
        let (token, lifetime) =
            local::request_token(parent, &namespace.name_any(), &account, self.args.token_lifetime).await?;
        let status = RequestStatus {
            dedicated_namespace: cluster.namespace(),
            managed_cluster_name: Some(cluster.name_any()),
            token: Some(ByteString(key.encrypt(id, &token)?)),
            ca_certificate: local::ca_certificates(parent).map(ByteString),
            ..RequestStatus::default()
        };
        self.requests.approve(request, status).await?;
        Ok(IssuedToken { at_ms, lifetime })
    }
}

/// Builds the status message of a request that awaits approval. The suggested command omits the fingerprint, because
/// the operator must get it from the child and not from the untrusted request.
fn pending_message(request: &Request, registered_key: Option<&str>) -> String {
    let id = &request.spec.cluster_id;
    let key = request.summary().key.unwrap_or_default();
    let change =
        registered_key.map(|old| format!(", which would replace the registered key {old}")).unwrap_or_default();
    format!(
        "waiting for approval of the key {key}{change}; run `etcd-sync-hub approve {id} --key FINGERPRINT` with the \
         fingerprint from the agent's log"
    )
}

fn is_conflict(error: &anyhow::Error) -> bool {
    error.downcast_ref().and_then(common_kube::Error::status) == Some(409)
}
