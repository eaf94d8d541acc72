//! The requests of service discovery that the hub and the agent share.

use std::fmt::Debug;
use std::future::ready;
use std::time::Duration;

use common_kube::Error;
use common_kube::paging::continue_token;
use common_runtime::retry::jitter;
use etcd_sync_fleet_core::names::FIELD_MANAGER;
use etcd_sync_fleet_core::services::model::{Change, Declaration, NotReady, Object, Readiness};
use futures_util::{Stream, StreamExt};
use k8s_openapi::jiff::Timestamp;
use kube::api::{ApiResource, DynamicObject, ListMeta, ListParams, Patch};
use kube::core::Request;
use kube::runtime::events::{Event, EventType};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, Resource};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::resource::resource;
use crate::state_log::StateLog;
use crate::tolerant::{self, MetadataOf, parse_shallow};
use crate::watch_backoff::WatchBackoff;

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

/// The objects of one resource in one cluster.
pub struct Collection {
    cluster: &'static str,
    client: Client,
    resource: ApiResource,
}

#[derive(Deserialize)]
struct Page {
    metadata: ListMeta,
    items: Vec<Box<RawValue>>,
}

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
    /// The resource `K`. `cluster` is a name for messages.
    pub fn of<K: Resource<DynamicType = ()>>(cluster: &'static str, client: Client) -> Collection {
        Collection { cluster, client, resource: ApiResource::erase::<K>(&()) }
    }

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
        let mut params = ListParams::default().labels(selector).limit(PAGE_SIZE);
        loop {
            let page: Page = self.send("list", self.path(namespace).list(&params)).await?;
            for item in page.items {
                let object = ready(parse_item(&item).map_err(kube::Error::SerdeError));
                visit(common_kube::request(self.cluster, "read a listed object", object).await?);
            }
            params.continue_token = continue_token(page.metadata.continue_);
            if params.continue_token.is_none() {
                return Ok(());
            }
        }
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
            match self.send("write", request).await {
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
            Err(NotReady { reason, message }) => ("False", reason.name(), message),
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
        let written: MetadataOf<DynamicObject> = self.send("write the status of", request).await?;
        if status == "False" && old["reason"] != reason {
            let event = Event {
                type_: EventType::Warning,
                reason: reason.to_owned(),
                note: Some(message),
                action: "Reconcile".to_owned(),
                secondary: None,
            };
            let reference = written.object_ref(&self.resource);
            let publishing = crate::publish_event(self.client.clone(), FIELD_MANAGER, &reference, event);
            common_kube::request(self.cluster, "publish an event", publishing).await?;
        }
        Ok(())
    }

    fn path(&self, namespace: Option<&str>) -> Request {
        Request::new(DynamicObject::url_path(&self.resource, namespace))
    }

    async fn send<T: DeserializeOwned>(
        &self,
        verb: &str,
        request: Result<http::Request<Vec<u8>>, kube::core::request::Error>,
    ) -> Result<T, Error> {
        let response = async { self.client.request(request.map_err(kube::Error::BuildRequest)?).await };
        common_kube::request(self.cluster, &format!("{verb} {}", self.resource.plural), response).await
    }
}

/// Parses a list item, dropping any unreadable parts. If the whole item were skipped, it would seem deleted, and the
/// objects derived from it would be deleted too.
fn parse_item<T: DeserializeOwned>(item: &RawValue) -> serde_json::Result<Object<T>> {
    tolerant::parse(item).map(Ok).unwrap_or_else(|| {
        let object = parse_shallow(item.get());
        Object::deserialize(&object)
            .or_else(|_| serde_json::from_value(json!({"metadata": object["metadata"], "status": object["status"]})))
    })
}
