//! Creates each child's Secret `child-cluster-deployer`, and deletes one that holds a token of the parent.

use std::collections::HashMap;
use std::time::Duration;

use common_kube::{Error, request};
use etcd_sync_fleet_api::apps::hub_deploys;
use etcd_sync_fleet_api::{ManagedCluster, MetadataOf, StateLog, Tolerant};
use etcd_sync_fleet_core::names::{self, DEPLOYER_SECRET};
use etcd_sync_fleet_core::registration::secret::{Content, Step, next_step};
use futures_util::StreamExt;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::runtime::watcher::{Config, Event};
use kube::{Api, ResourceExt};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::cache;
use crate::context::Hub;

/// Must differ from the agent's field manager, because a pull-mode agent deletes the Secret if the agent's field
/// manager has written to it.
const FIELD_MANAGER: &str = "etcd-sync-hub";
const TOKEN_TYPE: &str = "kubernetes.io/service-account-token";
const INTERVAL: Duration = Duration::from_millis(500);
/// Secrets per list page. Each can be larger than 1 MiB.
const PAGE_SIZE: u32 = 50;

/// The content and the resource version of the Secret in each namespace.
type Secrets = HashMap<String, (Content, Option<String>)>;

/// Reconciles each child's deployer Secret, if the hub's role allows the write. Never returns.
pub async fn run(hub: &Hub) {
    let known = watch::Sender::new(None::<Secrets>);
    let mut listed = Secrets::new();
    let on_event = |event: Event<Tolerant<Secret>>| {
        known.send_modify(|known| match (event, known) {
            (Event::Init, _) => listed.clear(),
            (Event::InitApply(secret), _) => insert(&mut listed, &secret),
            (Event::InitDone, known) => *known = Some(std::mem::take(&mut listed)),
            (Event::Apply(secret), Some(known)) => insert(known, &secret),
            (Event::Delete(secret), Some(known)) => _ = known.remove(&secret.namespace().unwrap_or_default()),
            (_, None) => {}
        });
    };
    let repair = async {
        let mut log = StateLog::default();
        loop {
            sleep(INTERVAL).await;
            let mut result = Ok(());
            for cluster in hub.clusters() {
                let namespace = cluster.metadata.namespace.as_deref().unwrap_or_default();
                let Some(stored) = known.borrow().as_ref().map(|known| known.get(namespace).cloned()) else { break };
                let (content, version) = stored.unzip();
                let step = next_step(content, hub_deploys(&cluster) != Some(false));
                if let Some(step) = step.filter(|_| hub.may_write(&cluster.spec.cluster_id)) {
                    result = result.and(write(hub, &cluster, step, version.flatten()).await);
                }
            }
            log.record(result);
        }
    };
    let config = Config::default().fields(&format!("metadata.name={DEPLOYER_SECRET}")).page_size(PAGE_SIZE);
    tokio::join!(cache::watch_events(Api::all(hub.client.clone()), config).map(on_event).collect::<()>(), repair);
}

fn insert(secrets: &mut Secrets, secret: &Tolerant<Secret>) {
    let content = match secret.object.as_ref().filter(|it| it.metadata.deletion_timestamp.is_none()) {
        Some(it) if it.type_.as_deref() == Some(TOKEN_TYPE) => Content::ParentToken,
        Some(it) if it.data.is_none() && it.labels().contains_key(names::CLUSTER_ID_LABEL) => Content::Placeholder,
        _ => Content::Other,
    };
    secrets.insert(secret.namespace().unwrap_or_default(), (content, secret.resource_version()));
}

async fn write(hub: &Hub, cluster: &ManagedCluster, step: Step, resource_version: Option<String>) -> Result<(), Error> {
    let namespace = cluster.namespace().unwrap_or_default();
    let api = Api::<MetadataOf<Secret>>::namespaced(hub.client.clone(), &namespace);
    let what = format!("write the Secret {namespace}/{DEPLOYER_SECRET}");
    let result = match step {
        // The hub's RBAC rule is limited to this Secret's name, and such a rule allows `create` only through
        // server-side apply.
        Step::Create => {
            let labels = names::labels(&cluster.spec.cluster_id, cluster.is_cluster_local());
            let metadata = json!({"name": DEPLOYER_SECRET, "labels": labels});
            let secret = Patch::Apply(json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata}));
            let params = PatchParams::apply(FIELD_MANAGER);
            request("parent", &what, api.patch(DEPLOYER_SECRET, &params, &secret)).await.map(drop)
        }
        Step::Delete => {
            let params = DeleteParams::default().preconditions(Preconditions { resource_version, uid: None });
            request("parent", &what, api.delete(DEPLOYER_SECRET, &params)).await.map(drop)
        }
    };
    result.or_else(|error| if matches!(error.status(), Some(404 | 409)) { Ok(()) } else { Err(error) })
}
