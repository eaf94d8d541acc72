//! Names the workloads that run on the primary, and would not run on the standby.

use std::collections::HashMap;

use common_etcd::Error;
use common_text::first;
use etcd_sync_core::link::holds::name as namespaced_name;
use etcd_sync_core::link::pods::is_exempt;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::object::pod::Pod as StoredPod;
use etcd_sync_core::scope::pods::PODS;
use etcd_sync_model::findings::{Checked, Report, WarningId};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::workloads::Pod;
use etcd_sync_pair::cluster::read::Scan;
use k8s_openapi::api::core::v1::Node;

use super::SwitchObservation;
use super::context::SwitchContext;
use crate::kubernetes::placement::nodes::{accepts, allocatable, requests};
use crate::kubernetes::placement::{Objects, Template};

/// The label of a StatefulSet's pods that has their revision.
const REVISION_LABEL: &str = "controller-revision-hash";
/// The resources that are added up, each with its unit in a message.
const RESOURCES: [(&str, f64, &str); 2] = [("cpu", 1.0, "CPUs"), ("memory", (1_u64 << 30) as f64, "GiB of memory")];
/// Values in one page.
const PAGE: i64 = 250;
const NAMED_MAX: usize = 5;

#[derive(Default)]
pub struct WorkloadsFact {
    /// The workloads that have a ready pod on the primary.
    templates: Vec<Template>,
    /// The standby's nodes. Empty if they prove nothing, because an autoscaler adds others.
    nodes: Vec<Node>,
    /// The primary's pods that have no owner, as `NAMESPACE/NAME`.
    unowned: Vec<String>,
    /// The revision of each pod of a StatefulSet, and whether it is ready, by the UID of that set.
    revisions: HashMap<String, Vec<(String, bool)>>,
}

/// A failover reports the real result instead.
pub async fn read(
    context @ SwitchContext { options, pair, .. }: &SwitchContext<'_>,
) -> Result<WorkloadsFact, ReadError> {
    context.skip_in_failover()?;
    let primary = Objects { etcd: &pair.primary, scope: &options.config.scope, encryption: options.encryption };
    let read = Box::pin(read_objects(primary, Objects { etcd: &pair.standby, ..primary }));
    context.read(&Side::BOTH, options.check_timeout(), read).await
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let what = "whether the workloads fit on the standby";
    let fact = report.require_known(&seen.workloads, WarningId::WorkloadsUnknown, what, "run `etcd-sync drill`")?;
    // The preflight cannot tell on which of the standby's nodes a DaemonSet should run.
    let placed = || fact.templates.iter().filter(|one| one.workload.kind != "DaemonSet" && !fact.nodes.is_empty());
    let has_node = |template: &&Template| fact.nodes.iter().any(|node| accepts(node, &template.spec));
    let mut warn = |id: WarningId, names: Vec<String>, problem: &str, fix: &str| {
        if !names.is_empty() {
            let evidence = format!("{problem} {}", first(&names, names.len() as u64, NAMED_MAX));
            report.warn(id.about(&[&names.join(",")]), evidence, fix);
        }
    };
    let names = placed().filter(|one| !has_node(one)).map(|one| one.workload.title()).collect();
    let problem = "no node of the standby has the labels, the taints and the size for";
    warn(WarningId::NoNode, names, problem, "add or label nodes there");
    let names = fact.templates.iter().filter(|one| fact.is_halted(one)).map(|one| one.workload.title()).collect();
    let problem = "after a switch, all pods get a revision that is not ready on the primary in";
    warn(WarningId::HaltedRollout, names, problem, "finish the rollout, or roll it back");
    let problem = "pods are not copied, and no controller would create these again:";
    warn(WarningId::UnownedPods, fact.unowned.clone(), problem, "give them a Deployment or another controller");
    for (resource, size, unit) in RESOURCES {
        let of_workload =
            |one: &Template| requests(&one.spec).get(resource).unwrap_or(&0.0) * one.workload.wanted as f64;
        let requested = placed().filter(has_node).map(of_workload).sum::<f64>() / size;
        let available = fact.nodes.iter().map(|node| allocatable(node, resource)).sum::<f64>() / size;
        if requested > available {
            let evidence =
                format!("the workloads request {requested:.1} {unit}, and the standby's nodes have {available:.1}");
            let warning = WarningId::TooFewResources.about(&[&resource]);
            report.warn(warning, evidence, "add nodes to the standby");
        }
    }
    Ok(())
}

impl WorkloadsFact {
    /// Whether a StatefulSet has pods of its new revision, and none of them is ready.
    fn is_halted(&self, template: &Template) -> bool {
        let pods = self.revisions.get(&template.workload.uid).into_iter().flatten();
        let updated = pods.filter(|(revision, _)| Some(revision) == template.update_revision.as_ref());
        updated.map(|(_, is_ready)| *is_ready).max() == Some(false)
    }
}

async fn read_objects(primary: Objects<'_>, standby: Objects<'_>) -> Result<WorkloadsFact, Error> {
    let (mut templates, nodes, has_autoscaler) =
        tokio::try_join!(primary.templates(), standby.nodes(), standby.has_autoscaler())?;
    templates.retain(|template| template.workload.reported_ready > 0);
    let nodes = nodes.filter(|_| !has_autoscaler).unwrap_or_default();
    let mut fact = WorkloadsFact { templates, nodes, ..WorkloadsFact::default() };
    let Objects { etcd, scope, encryption } = primary;
    let mut pages = Scan::objects(etcd, encryption, scope.ranges_below(PODS), PAGE);
    while let Some(page) = pages.next().await? {
        for stored in page.kvs.iter().filter(|pod| primary.starts_at_promotion(&pod.key) && !scope.in_scope(&pod.key)) {
            let plain = encryption.keyring.decrypt(&stored.key, &stored.value).unwrap_or_default();
            let Some(StoredPod { header, node, is_finished: false, .. }) = StoredPod::decode(&plain) else { continue };
            if header.owners.is_empty() && !node.is_empty() && !header.deleting && !is_exempt(&header) {
                fact.unowned.push(namespaced_name(&stored.key));
            } else if let Some(revision) = header.label(REVISION_LABEL)
                && !header.deleting
                && let Some(pod) = Pod::decode(&encryption.keyring, stored)
            {
                fact.revisions.entry(pod.controller.clone()).or_default().push((revision.to_owned(), pod.is_ready()));
            }
        }
    }
    Ok(fact)
}
