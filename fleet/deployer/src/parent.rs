//! Reads objects in one namespace of the parent, and writes their statuses and events.

use std::collections::BTreeMap;
use std::fmt::Debug;

use common_kube::request;
use etcd_sync_fleet_api::Tolerant;
use etcd_sync_fleet_api::apps::HelmChartSpec;
use etcd_sync_fleet_core::distribution::deploy::redact::printable;
use etcd_sync_fleet_core::distribution::deploy::standby::LEFT_TO_SYNCHRONIZER;
use etcd_sync_fleet_core::distribution::names;
use etcd_sync_fleet_core::names::FIELD_MANAGER;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{Event, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tracing::{debug, info, warn};

use crate::error::{Error, Result};

/// The maximum number of objects listed in an event.
const MAX_OBJECTS_PER_EVENT: usize = 5;

/// The status fields that are written apart from the result of a deployment, even while one runs.
pub(crate) const INDEPENDENT_FIELDS: [&str; 4] = ["acceptedAt", "observation", "replacements", "retiredObjects"];
const MAX_STATUS_CONFLICTS: usize = 3;

/// A namespaced kind in the parent.
pub(crate) trait Kind:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + DeserializeOwned
    + Serialize
    + Send
    + Sync
    + 'static
{
}

impl<K> Kind for K
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + Debug + DeserializeOwned + Serialize + Send + Sync + 'static,
{
}

/// The credentials of a repository.
pub(crate) struct Login {
    pub username: String,
    pub password: String,
}

/// One namespace of the parent. Nothing is cached, so no deletion depends on a stale copy.
pub(crate) struct Parent {
    pub client: Client,
    pub namespace: String,
    /// The component name reported in Events.
    pub component: &'static str,
    /// The labels of events.
    pub labels: BTreeMap<String, String>,
}

impl Parent {
    pub async fn get<K: Kind>(&self, name: &str) -> Result<Option<K>> {
        Ok(request("parent", &format!("read the {} {name}", K::kind(&())), self.api().get_opt(name)).await?)
    }

    pub async fn list<K: Kind>(&self) -> Result<Vec<K>> {
        let what = format!("list {}", K::plural(&()));
        Ok(request("parent", &what, self.api::<K>().list(&ListParams::default())).await?.items)
    }

    /// Merges fields into the status, unless the spec or the result of its deployment has changed since the object was
    /// read. Returns the new object.
    pub async fn write_status<K: Kind>(&self, object: &K, status: Value) -> Result<K> {
        let api = self.api();
        let name = object.name_any();
        let mut version = object.resource_version();
        let mut conflicts = 0;
        loop {
            let patch = Patch::Merge(json!({"metadata": {"resourceVersion": version}, "status": status}));
            let written =
                request("parent", "write the status", api.patch_status(&name, &PatchParams::default(), &patch)).await;
            let conflict = match written {
                Err(error) if error.status() == Some(409) && conflicts < MAX_STATUS_CONFLICTS => error,
                written => return Ok(written?),
            };
            let current =
                self.get::<K>(&name).await?.filter(|current| deployment_state(current) == deployment_state(object));
            version = current.ok_or(conflict)?.resource_version();
            conflicts += 1;
        }
    }

    /// Publishes the outcome of a deployment or an uninstallation. An empty `reason` means success.
    pub async fn publish_outcome_event<K: Kind>(&self, object: &K, is_uninstall: bool, reason: &str) {
        let subject = format!("{} {}/{}", K::kind(&()), self.namespace, object.name_any());
        match (reason, is_uninstall) {
            (LEFT_TO_SYNCHRONIZER, _) => {
                info!("the {subject}: {reason}");
                self.event(object, "Normal", "LeftToSynchronizer", reason).await;
            }
            ("", false) => {
                info!("deployed the {subject}");
                self.event(object, "Normal", "SuccessfullyDeployed", &format!("Deployed the {subject}")).await;
            }
            ("", true) => {
                info!("uninstalled the {subject}");
                self.event(object, "Normal", "Uninstalled", &format!("Uninstalled the {subject}")).await;
            }
            _ => {
                warn!("the {subject} failed; see its status");
                let outcome = if is_uninstall { "UninstallFailed" } else { "DeployFailed" };
                self.event(object, "Warning", outcome, reason).await;
            }
        }
    }

    /// Publishes the objects that were not deleted, with their reasons.
    pub async fn publish_kept_objects_event<K: Kind>(&self, object: &K, kept: &[String]) {
        if kept.is_empty() {
            return;
        }
        for line in kept {
            info!("the {} {}/{} kept {}", K::kind(&()), self.namespace, object.name_any(), printable(line));
        }
        let more = kept
            .get(MAX_OBJECTS_PER_EVENT)
            .map(|_| format!("{} more; see the deployer's log", kept.len() - MAX_OBJECTS_PER_EVENT));
        let sentences =
            Vec::from_iter(kept.iter().take(MAX_OBJECTS_PER_EVENT).chain(&more).map(|line| format!("Kept {line}.")));
        let message = printable(&sentences.join(" "));
        self.keyed_event(object, &message, "Warning", "Kept", &message).await;
    }

    /// Publishes an Event, replacing any earlier one for this object and reason. Errors are only logged.
    pub async fn event<K: Kind>(&self, object: &K, level: &str, reason: &str, message: &str) {
        self.keyed_event(object, reason, level, reason, message).await;
    }

    async fn keyed_event<K: Kind>(&self, object: &K, key: &str, level: &str, reason: &str, message: &str) {
        let name = names::joined(&[&object.name_any(), &names::hash(object.uid().unwrap_or_default() + key)]);
        let now = Time(Timestamp::now());
        let event = Patch::Apply(json!({
            "apiVersion": "v1", "kind": "Event", "metadata": {"name": name, "labels": self.labels},
            "involvedObject": object.object_ref(&()), "source": {"component": self.component},
            "type": level, "reason": reason, "message": message, "firstTimestamp": now, "lastTimestamp": now, "count": 1,
        }));
        let api = self.api::<Event>();
        let params = PatchParams::apply(FIELD_MANAGER).force();
        if let Err(error) = request("parent", "write an event", api.patch(&name, &params, &event)).await {
            debug!("{error}");
        }
    }

    /// Reads a valid chart's `chartPullSecret`.
    pub async fn login(&self, chart: &HelmChartSpec) -> Result<Option<Login>> {
        let Some(reference) = chart.chart_pull_secret.as_ref().filter(|it| !it.name.is_empty()) else {
            return Ok(None);
        };
        let namespace = if reference.namespace.is_empty() { &self.namespace } else { &reference.namespace };
        let api = Api::<Tolerant<Secret>>::namespaced(self.client.clone(), namespace);
        let name = &reference.name;
        let secret = request("parent", "read the chartPullSecret", api.get_opt(name)).await?;
        let mut data = secret.and_then(|secret| secret.object?.data).unwrap_or_default();
        let mut field = |key| {
            let missing_message = format!("create the Secret {namespace}/{name} with the keys username and password");
            data.remove(key).and_then(|value| String::from_utf8(value.0).ok()).ok_or(Error::Failed(missing_message))
        };
        Ok(Some(Login { username: field("username")?, password: field("password")? }))
    }

    fn api<K: Kind>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }
}

/// The parts of an object that must be unchanged for a status to be still valid.
fn deployment_state<K: Kind>(object: &K) -> Value {
    let mut status = json!(object)["status"].as_object().cloned().unwrap_or_default();
    status.retain(|name, value| !INDEPENDENT_FIELDS.contains(&name.as_str()) && *value != 0);
    json!([object.uid(), object.meta().generation, status])
}
