//! Carries out a plan.

use anyhow::Result;
use common_kube::Cluster;
use etcd_sync_fleet_api::{apps, publish_event, warning};
use etcd_sync_fleet_core::distribution::planner::{Action, Change, Event, Kind, Plan, Stored, Subscription};
use etcd_sync_fleet_core::names::FIELD_MANAGER;
use futures_util::{StreamExt, stream};
use k8s_openapi::api::core::v1::{ObjectReference, Secret};
use kube::Resource;
use kube::api::{ApiResource, DeleteParams, DynamicObject, Patch, PatchParams, PostParams, Preconditions};
use kube::core::Request;
use kube::runtime::events::{self, EventType};
use serde_json::json;
use tracing::{debug, info, warn};

/// The number of dedicated namespaces that are written at once.
const CONCURRENCY: usize = 8;

/// Makes all writes, and returns whether they succeeded and no problem is left.
pub async fn execute(parent: &Cluster, plan: Plan, subscription: Option<&Subscription>) -> Result<bool> {
    let Plan { finalizer, record, needs_record, mut clusters, mut report, .. } = plan;
    if !execute_in_order(parent, finalizer.as_slice()).await? {
        return Ok(false);
    }
    let mut is_complete = execute_in_order(parent, record.as_slice()).await.unwrap_or_else(|error| {
        let effect = if needs_record { "no cluster changes" } else { "labels uninstall nothing" };
        let effect = format!("until then, {effect}, and `--cascade=orphan` is not safe");
        report.add(None, &format!("{error}; let the hub create Secrets in this namespace; {effect}"));
        false
    });
    if needs_record && !is_complete {
        clusters.clear();
    }
    let write = |(namespace, actions): (String, Vec<Action>)| async move {
        (namespace, execute_in_order(parent, &actions).await)
    };
    let mut results = stream::iter(clusters).map(write).buffered(CONCURRENCY);
    while let Some((namespace, result)) = results.next().await {
        match result {
            Ok(is_written) => is_complete &= is_written,
            Err(error) => report.add(Some(&namespace), &error.to_string()),
        }
    }
    let status = subscription.and_then(|subscription| report.action(subscription));
    Ok(execute_in_order(parent, status.as_slice()).await? && is_complete && !report.has_problems())
}

/// Executes the actions in order. Stops and returns `false` if an object has changed since it was read.
async fn execute_in_order(parent: &Cluster, actions: &[Action]) -> Result<bool> {
    for action in actions {
        let resource = resource(action.kind);
        let metadata = &action.metadata;
        let object = format!("{} {}", resource.kind, metadata.reference());
        let client = parent.client();
        let request = request(&resource, action)?;
        let response = match parent.request(&format!("write the {object}"), client.request_text(request)).await {
            Err(error) if matches!(error.status(), Some(404 | 409)) && !metadata.uid.is_empty() => return Ok(false),
            response => response?,
        };
        if matches!(&action.change, Change::Patch(patch) if patch["spec"]["uninstall"] == true) {
            info!("uninstalling the {object}");
        }
        for event in &action.events {
            match action.change {
                _ if !event.is_warning => {}
                // Do not log the message. It can quote Helm or a child, and redaction can miss secret values.
                Change::Status(_) => warn!("the {object} has a problem; see its status"),
                _ => warn!("{object}: {}", event.message),
            }
            let reference = ObjectReference {
                api_version: Some(resource.api_version.clone()),
                kind: Some(resource.kind.clone()),
                namespace: Some(metadata.namespace.clone()),
                name: Some(metadata.name.clone()),
                uid: serde_json::from_str::<Stored<()>>(&response).ok().map(|written| written.metadata.uid),
                ..ObjectReference::default()
            };
            publish(parent, &reference, event).await;
        }
    }
    Ok(true)
}

fn request(resource: &ApiResource, Action { metadata, change, .. }: &Action) -> Result<http::Request<Vec<u8>>> {
    let request = Request::new(DynamicObject::url_path(resource, Some(&metadata.namespace)));
    let name = &metadata.name;
    let version = &metadata.resource_version;
    let post = PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() };
    let params = PatchParams { field_manager: post.field_manager.clone(), ..PatchParams::default() };
    Ok(match change {
        // Unlike an apply, a creation cannot overwrite the object of another Subscription.
        Change::Put(content) if version.is_empty() => {
            request.create(&post, content.object(metadata).to_string().into())?
        }
        Change::Put(content) => request.replace(name, &post, content.object(metadata).to_string().into())?,
        Change::Patch(patch) => {
            let mut patch = patch.clone();
            patch["metadata"]["resourceVersion"] = json!(version);
            request.patch(name, &params, &Patch::Merge(patch))?
        }
        Change::Status(status) => {
            request.patch_subresource("status", name, &params, &Patch::Merge(json!({"status": status})))?
        }
        Change::Delete => {
            let same_version =
                Preconditions { resource_version: Some(version.clone()), uid: Some(metadata.uid.clone()) };
            request.delete(name, &DeleteParams::default().preconditions(same_version))?
        }
    })
}

fn resource(kind: Kind) -> ApiResource {
    match kind {
        Kind::Subscription => ApiResource::erase::<apps::Subscription>(&()),
        Kind::Base => ApiResource::erase::<apps::Base>(&()),
        Kind::Description => ApiResource::erase::<apps::Description>(&()),
        Kind::HelmRelease => ApiResource::erase::<apps::HelmRelease>(&()),
        Kind::Secret => ApiResource::erase::<Secret>(&()),
    }
}

/// Publishes an event. A failure must not stop the plan, because a namespace that is being deleted accepts no events.
async fn publish(parent: &Cluster, object: &ObjectReference, event: &Event) {
    let type_ = if event.is_warning { EventType::Warning } else { EventType::Normal };
    let event = events::Event { type_, ..warning(event.reason, "Distribute", &event.message) };
    if let Err(error) = publish_event("parent", parent.client(), "etcd-sync-hub", object, event).await {
        debug!("{error}");
    }
}
