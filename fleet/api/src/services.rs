//! The requests of service discovery that the hub and the agent share.

use std::fmt::Debug;
use std::future::ready;
use std::time::Duration;

use common_kube::Error;
use common_runtime::retry::jitter;
use etcd_sync_fleet_core::names::FIELD_MANAGER;
use etcd_sync_fleet_core::services::model::{Change, Declaration, NotReady, Object, Readiness};
use futures_util::{Stream, StreamExt};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DynamicObject, ListParams, Patch};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, Resource};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::resource::resource;
use crate::state_log::StateLog;
use crate::tolerant::{self, MetadataOf, parse_shallow};
use crate::watch_backoff::WatchBackoff;
use crate::{Collection, warning};

/// The minimum delay between two reconciliations, so that changes are batched.
const PAUSE: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_secs(5);
const RESYNC: Duration = Duration::from_secs(60);
/// Objects per list page. Each can be larger than 1 MiB.
const PAGE_SIZE: u32 = 50;

resource! {
    /// The metadata of a ServiceExport.
    ServiceExport(Unread, Unread), "multicluster.x-k8s.io", "v1alpha1", "serviceexports", NamespaceResourceScope
}
resource! {
    /// The metadata of a ServiceImport.
    ServiceImport(Unread, Unread), "multicluster.x-k8s.io", "v1alpha1", "serviceimports", NamespaceResourceScope
}
resource! {
    /// The metadata of an EndpointSlice.
    EndpointSlice(Unread, Unread), "discovery.k8s.io", "v1", "endpointslices", NamespaceResourceScope
}

/// A spec or a status whose fields are skipped.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct Unread {}

/// Calls `round` to reconcile: at startup, after each trigger or failure, and every minute. Never returns.
pub async fn run_rounds(triggers: impl Stream, mut round: impl AsyncFnMut() -> Result<(), Error>) {
    let changed = Notify::new();
    let mut log = StateLog::default();
    let rounds = async {
        loop {
            let result = round().await.map_err(|error| match error.status() {
                Some(403 | 404) => {
                    format!("{error}; check the CRDs and feature gates in docs/fleet/distribution.md#service-discovery")
                }
                _ => error.to_string(),
            });
            let wait = log.record(result).map_or(RETRY, |()| RESYNC);
            sleep(PAUSE).await;
            let _ = timeout(jitter(wait), changed.notified()).await;
        }
    };
    tokio::join!(rounds, triggers.for_each(async |_| changed.notify_one()));
}

/// Streams the objects that are added, changed or deleted. Watch errors are ignored, because reconciliation lists the
/// same resources and reports its own errors.
pub fn watch_changes<K>(client: Client, selector: &str) -> impl Stream<Item = MetadataOf<K>> + use<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + Send + 'static,
{
    let events = watcher(Api::all(client), watcher::Config::default().labels(selector).page_size(PAGE_SIZE));
    events.backoff(WatchBackoff::default()).touched_objects().filter_map(|object| ready(object.ok()))
}

impl Collection {
    /// Lists the objects that match a label selector, in one namespace or in all.
    pub async fn list<T: DeserializeOwned>(
        &self,
        namespace: Option<&str>,
        selector: &str,
    ) -> Result<Vec<Object<T>>, Error> {
        let mut objects = Vec::new();
        self.visit(namespace, selector, |object| objects.push(object)).await?;
        Ok(objects)
    }

    /// Like [`Collection::list`], but holds only one page in memory.
    pub async fn visit<T: DeserializeOwned>(
        &self,
        namespace: Option<&str>,
        selector: &str,
        mut visit: impl FnMut(Object<T>),
    ) -> Result<(), Error> {
        let params = ListParams::default().labels(selector).limit(PAGE_SIZE);
        self.for_each(namespace, params, |Item(object)| visit(object)).await
    }

    /// Writes the changes and returns the rejected ones. New objects use create, because apply could overwrite a user's
    /// object.
    pub async fn write<'a, T: Serialize>(
        &self,
        changes: Vec<Change<'a, T>>,
    ) -> Result<Vec<(&'a Object<T>, Error)>, Error> {
        let mut rejected_writes = Vec::new();
        for change in changes {
            let (Change::Create(object) | Change::Update(object) | Change::Delete(object)) = change;
            let path = self.path(Some(&object.metadata.namespace));
            let name = &object.metadata.name;
            let request = match change {
                Change::Create(_) => path.create(&Default::default(), self.manifest(object).to_string().into()),
                Change::Update(_) => path.patch(name, &Default::default(), &Patch::Merge(object)),
                Change::Delete(_) => path.delete(name, &Default::default()),
            };
            match self.send(&format!("write {}", self.resource.plural), request).await {
                Ok(IgnoredAny) => {}
                Err(error) if error.status().is_some() => rejected_writes.push((object, error)),
                Err(error) => return Err(error),
            }
        }
        Ok(rejected_writes)
    }

    /// An object with its API version and kind.
    pub fn manifest<T: Serialize>(&self, object: &Object<T>) -> Value {
        let mut manifest = json!(object);
        manifest["apiVersion"] = self.resource.api_version.as_str().into();
        manifest["kind"] = self.resource.kind.as_str().into();
        manifest
    }

    /// Updates the condition `Ready`, and publishes an event about a new problem.
    pub async fn report(&self, object: &Object<Declaration>, readiness: Readiness) -> Result<(), Error> {
        let (status, reason, message) = match readiness {
            Ok(message) => ("True", "Ready", message),
            Err(NotReady { reason, message }) => ("False", reason, message),
        };
        let mut conditions = object.body.status["conditions"].as_array().cloned().unwrap_or_default();
        let old = conditions.extract_if(.., |condition| condition["type"] == "Ready").last().unwrap_or_default();
        let time = if old["status"] == status {
            old["lastTransitionTime"].clone()
        } else {
            format!("{:.0}", Timestamp::now()).into()
        };
        let new = json!({"type": "Ready", "status": status, "reason": reason, "message": message, "lastTransitionTime": time});
        if new == old {
            return Ok(());
        }
        conditions.push(new);
        let (namespace, name) = object.metadata.key();
        let patch = Patch::Merge(json!({"status": {"conditions": conditions}}));
        let request = self.path(Some(namespace)).patch_subresource("status", name, &Default::default(), &patch);
        let what = format!("write the status of {}", self.resource.plural);
        let written: MetadataOf<DynamicObject> = self.send(&what, request).await?;
        if status == "False" && old["reason"] != reason {
            let reference = written.object_ref(&self.resource);
            let event = warning(reason, "Reconcile", &message);
            crate::publish_event(self.cluster, self.client.clone(), FIELD_MANAGER, &reference, event).await?;
        }
        Ok(())
    }
}

/// A list item without its unreadable parts. If the whole item were skipped, it would seem deleted, and the objects derived
/// from it would be deleted too.
struct Item<T>(Object<T>);

impl<'de, T: DeserializeOwned> Deserialize<'de> for Item<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let item = Box::<RawValue>::deserialize(input)?;
        let object = tolerant::parse(&item).map(Ok).unwrap_or_else(|| {
            let object = parse_shallow(item.get());
            Object::deserialize(&object).or_else(|_| {
                serde_json::from_value(json!({"metadata": object["metadata"], "status": object["status"]}))
            })
        });
        object.map(Item).map_err(serde::de::Error::custom)
    }
}
