//! Removes the finalizers of Clusterpedia's controllers, which block deletions once those controllers are gone.
//!
//! If a finalizer is added again, Clusterpedia is still running. The finalizer is then kept until the object is
//! deleted, to avoid an update loop between the two programs.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;

use etcd_sync_catalog_policy::{lifecycles, pedia_clusters, policies};
use futures_util::StreamExt;
use futures_util::future::join;
use kube::api::{ApiResource, DynamicObject, ObjectMeta, Patch, PatchParams};
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, Event};
use kube::{Api, ResourceExt};
use serde_json::json;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Continuously removes the `clustersynchro-manager` finalizer.
pub async fn remove_from_clusters(local: &kube::Client) -> ! {
    remove(local, pedia_clusters(), "clusterpedia.io/cluster-synchro-controller").await
}

/// Continuously removes the `controller-manager` finalizers.
pub async fn remove_from_policies(local: &kube::Client) -> ! {
    let policies = remove(local, policies(), "clusterpedia.io/cluster-import-policy-controller");
    join(policies, remove(local, lifecycles(), "clusterpedia.io/pediacluster-lifecycle-controller")).await.0
}

async fn remove(local: &kube::Client, resource: ApiResource, finalizer: &'static str) -> ! {
    let api = Api::all_with(local.clone(), &resource);
    let mut events = pin!(watcher::watcher(api.clone(), watcher::Config::default()).default_backoff());
    let mut remover = Remover { api, resource, finalizer, cleaned: BTreeSet::new(), failed: BTreeMap::new() };
    let mut retries = interval(RETRY_INTERVAL);
    retries.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some(event) = events.next() => match event {
                Ok(Event::InitApply(object) | Event::Apply(object)) => remover.clean(object.metadata).await,
                Ok(Event::Delete(object)) => drop(remover.cleaned.remove(&object.uid())),
                // Ignore watch errors, because the controller of the same resource already logs them.
                Ok(Event::Init | Event::InitDone) | Err(_) => {}
            },
            _ = retries.tick() => {
                for metadata in std::mem::take(&mut remover.failed).into_values() {
                    remover.clean(metadata).await;
                }
            }
        }
    }
}

/// Removes one finalizer from the objects of one resource.
struct Remover {
    api: Api<DynamicObject>,
    resource: ApiResource,
    finalizer: &'static str,
    /// The UIDs of the objects that have lost the finalizer once.
    cleaned: BTreeSet<Option<String>>,
    /// The objects to try again, by name.
    failed: BTreeMap<String, ObjectMeta>,
}

impl Remover {
    async fn clean(&mut self, metadata: ObjectMeta) {
        let name = metadata.name.clone().unwrap_or_default();
        self.failed.remove(&name);
        let (found, others): (Vec<_>, Vec<_>) =
            metadata.finalizers.iter().flatten().partition(|finalizer| *finalizer == self.finalizer);
        if found.is_empty() || (self.cleaned.contains(&metadata.uid) && metadata.deletion_timestamp.is_none()) {
            return;
        }
        let patch = json!({"metadata": {"resourceVersion": metadata.resource_version, "finalizers": others}});
        let params = PatchParams::default();
        let patch = Patch::Merge(patch);
        let ApiResource { kind, plural, .. } = &self.resource;
        let what = format!("remove the finalizer {} from the {kind} {name}", self.finalizer);
        match common_kube::request("local cluster", &what, self.api.patch(&name, &params, &patch)).await {
            Ok(_) => {
                info!(kind, name, finalizer = self.finalizer, "removed a finalizer of Clusterpedia");
                self.cleaned.insert(metadata.uid);
            }
            // The object was deleted or changed. No retry is needed, because the watch delivers any newer version.
            Err(error) if matches!(error.status(), Some(404 | 409)) => {}
            // Log only the status code, because an admission webhook's message can quote the object's credentials.
            Err(error) => {
                warn!(status = error.status(), "cannot {what}; check that the catalog may patch {plural}");
                self.failed.insert(name, metadata);
            }
        }
    }
}
