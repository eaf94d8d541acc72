//! Copies the EndpointSlices of exported Services to the dedicated namespace.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::ready;

use common_kube::{Cluster, Error};
use etcd_sync_fleet_api::services::{EndpointSlice, ServiceExport, run_rounds, watch_changes};
use etcd_sync_fleet_api::{Collection, Gates};
use etcd_sync_fleet_core::names::is_dns_label;
use etcd_sync_fleet_core::services::model::{Declaration, NotReady, changes};
use etcd_sync_fleet_core::services::{NAME_LABEL, SERVICE_LABEL, export};
use futures_util::{StreamExt, stream};
use kube::ResourceExt;

use crate::context::Session;

/// The namespaces and names of the exported Services.
type ExportedServices = RefCell<BTreeSet<(String, String)>>;

/// Follows the ServiceExports until it is cancelled, if the feature gate is on.
pub async fn run(gates: Gates, child: &Cluster, session: &Session) {
    if !gates.multi_cluster_service {
        return;
    }
    let exported = ExportedServices::default();
    let slices = watch_changes::<EndpointSlice>(child.client(), SERVICE_LABEL).filter(|slice| {
        let service = slice.namespace().zip(slice.labels().get(SERVICE_LABEL).cloned());
        ready(service.is_some_and(|service| exported.borrow().contains(&service)))
    });
    let triggers = stream::select(slices.map(drop), watch_changes::<ServiceExport>(child.client(), "").map(drop));
    run_rounds(triggers, async || reconcile(child, session, &exported).await).await;
}

async fn reconcile(child: &Cluster, session: &Session, exported: &ExportedServices) -> Result<(), Error> {
    let declarations = Collection::of::<ServiceExport>("child", child.client());
    let originals = Collection::of::<EndpointSlice>("child", child.client());
    let copies = Collection::of::<EndpointSlice>("parent", session.parent());

    let service_exports = declarations.list::<Declaration>(None, "").await?;
    exported.replace(
        service_exports
            .iter()
            .map(|export| (export.metadata.namespace.clone(), export.metadata.name.clone()))
            .collect(),
    );
    let mut exports = Vec::new();
    for export in service_exports {
        let (namespace, name) = export.metadata.key();
        let slices = if is_dns_label(name) {
            originals.list(Some(namespace), &format!("{SERVICE_LABEL}={name}")).await?
        } else {
            Vec::new()
        };
        exports.push((export, slices));
    }
    let stored = match copies.list(Some(&session.namespace), NAME_LABEL).await {
        Ok(stored) => stored,
        Err(error) => {
            for (export, _) in &exports {
                declarations.report(export, Err(NotReady::new("Failed", error.to_string()))).await?;
            }
            return Err(error);
        }
    };
    let plan = export::plan(&exports, &stored, &session.namespace, &session.labels());
    let rejected_writes = copies.write(changes(&stored, &plan.slices)).await?;
    let mut report_result = Ok(());
    for (export, readiness) in plan.conditions {
        let refusal =
            rejected_writes.iter().find(|(copy, _)| copy.metadata.exported_service() == export.metadata.key());
        let readiness = refusal.map_or(readiness, |(_, error)| Err(NotReady::new("Failed", error.to_string())));
        report_result = report_result.and(declarations.report(export, readiness).await);
    }
    report_result.and(rejected_writes.into_iter().try_for_each(|(_, error)| Err(error)))
}
