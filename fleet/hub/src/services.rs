//! Maintains the derived Service and EndpointSlices of each ServiceImport.

use common_kube::{Cluster, Error};
use etcd_sync_fleet_api::Collection;
use etcd_sync_fleet_api::services::{EndpointSlice, ServiceImport, run_rounds, watch_changes};
use etcd_sync_fleet_core::services::import::{self, Derived, Sources};
use etcd_sync_fleet_core::services::model::{self, Endpoints, NotReady, Object, changes};
use etcd_sync_fleet_core::services::{IMPORT_LABEL, NAME_LABEL, SERVICE_LABEL};
use futures_util::{StreamExt, stream};
use k8s_openapi::api::core::v1::Service;
use kube::{Api, ResourceExt};
use serde::Serialize;
use serde_json::Value;

use crate::context::Hub;

/// Follows the ServiceImports whenever the role allows writes, if the feature gate is on.
pub async fn run(hub: &Hub) {
    if !hub.gates.multi_cluster_service {
        return;
    }
    let follow = async || {
        let triggers = stream::select_all([
            watch_changes::<ServiceImport>(hub.client.clone(), "").map(drop).boxed(),
            watch_changes::<EndpointSlice>(hub.client.clone(), NAME_LABEL).map(drop).boxed(),
            watch_changes::<Service>(hub.client.clone(), IMPORT_LABEL).map(drop).boxed(),
        ]);
        run_rounds(triggers, async || reconcile(hub).await).await;
    };
    hub.while_writable(follow).await;
}

/// The objects that a Subscription distributes for a ServiceImport; `None` if it or its derived Service is missing.
pub async fn feed(parent: &Cluster, namespace: &str, name: &str) -> Result<Option<Vec<Value>>, Error> {
    let imports = Api::<ServiceImport>::namespaced(parent.client(), namespace);
    let import = parent.request("read a ServiceImport", imports.get_opt(name)).await?;
    let Some(uid) = import.and_then(|import| import.uid()) else { return Ok(None) };
    let services = Collection::of::<Service>("parent", parent.client());
    let mut found = services.list::<model::Service>(Some(namespace), &format!("{IMPORT_LABEL}={uid}")).await?;
    let Some(service) = found.pop() else { return Ok(None) };
    let slices = Collection::of::<EndpointSlice>("parent", parent.client());
    let selector = format!("{IMPORT_LABEL},{SERVICE_LABEL}={}", service.metadata.name);
    let mut objects = vec![for_child(&services, service)];
    slices.visit::<Endpoints>(Some(namespace), &selector, |slice| objects.push(for_child(&slices, slice))).await?;
    Ok(Some(objects))
}

/// Converts a derived object into a manifest for a child. Removes `IMPORT_LABEL`, because a hub in the child would
/// delete the object as an orphan.
fn for_child<T: Serialize>(collection: &Collection, mut object: Object<T>) -> Value {
    object.metadata.labels.remove(IMPORT_LABEL);
    collection.manifest(&object)
}

async fn reconcile(hub: &Hub) -> Result<(), Error> {
    let declarations = Collection::of::<ServiceImport>("parent", hub.client.clone());
    let services = Collection::of::<Service>("parent", hub.client.clone());
    let slices = Collection::of::<EndpointSlice>("parent", hub.client.clone());

    let imports = declarations.list(None, "").await?;
    let mut sources = Sources::new(hub.clusters().iter().filter_map(|cluster| cluster.namespace()));
    slices.visit(None, NAME_LABEL, |slice| sources.add(slice)).await?;
    let mut stored = Derived { services: services.list(None, IMPORT_LABEL).await?, slices: Vec::new() };
    // A child can set the label too, so slices in dedicated namespaces never count as derived.
    let keep = |slice: Object<Endpoints>| {
        stored.slices.extend((!sources.is_dedicated(&slice.metadata.namespace)).then_some(slice))
    };
    slices.visit(None, IMPORT_LABEL, keep).await?;
    let (mut wanted, conditions) = import::plan(&imports, &sources, &stored);

    let refused = services.write(changes(&stored.services, &wanted.services)).await?;
    let mut refused = Vec::from_iter(refused.into_iter().map(|(service, error)| (&service.metadata, error)));
    for (service, _) in &refused {
        // If a Service could not be created, a user's Service may already have that name. Write no EndpointSlices for
        // it.
        if stored.services.iter().all(|old| old.metadata.key() != service.key()) {
            wanted.slices.retain(|slice| slice.metadata.label(IMPORT_LABEL) != service.label(IMPORT_LABEL));
        }
    }
    let refused_slices = slices.write(changes(&stored.slices, &wanted.slices)).await?;
    refused.extend(refused_slices.into_iter().map(|(slice, error)| (&slice.metadata, error)));
    let mut report_result = Ok(());
    for (import, readiness) in conditions {
        let refusal = refused.iter().find(|(object, _)| object.label(IMPORT_LABEL) == import.metadata.uid);
        // Do not report success for a new Service, because its IP families are not known yet. Its creation triggers
        // another reconciliation.
        let is_stored = stored.services.iter().any(|old| old.metadata.label(IMPORT_LABEL) == import.metadata.uid);
        if refusal.is_none() && readiness.is_ok() && !is_stored {
            continue;
        }
        let readiness = refusal.map_or(readiness, |(_, error)| Err(NotReady::new("Failed", error.to_string())));
        report_result = report_result.and(declarations.report(import, readiness).await);
    }
    report_result.and(refused.into_iter().try_for_each(|(_, error)| Err(error)))
}
