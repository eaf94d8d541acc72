//! Names the workloads that run on the primary, and would not run on the standby.

use std::collections::HashMap;

use common_etcd::Error;
use common_text::first;
use etcd_sync_core::link::holds::name as namespaced_name;
use etcd_sync_core::link::pods::is_exempt;
use etcd_sync_core::object::pod::Pod as StoredPod;
use etcd_sync_core::scope::pods::PODS;
use etcd_sync_model::findings::{Check, Finding, Purpose, WarningId};
use etcd_sync_model::workloads::Pod;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::preflight::FactError;
use etcd_sync_pair::preflight::reads::read_fact;
use k8s_openapi::api::core::v1::Node;

use super::context::SwitchContext;
use super::facts::Facts;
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

/// Returns `None` if there is nothing to compare. A failover reports the real result.
pub async fn gather(context: &SwitchContext<'_>) -> Option<Result<WorkloadsFact, FactError>> {
    let SwitchContext { options, pair, .. } = context;
    let scope = &options.config.scope;
    let etcds = context.etcds().await;
    if context.purpose == Purpose::Failover || etcds.primary.is_err() || etcds.standby.is_err() {
        return None;
    }
    let primary = Objects { etcd: &pair.primary, scope, encryption: options.encryption };
    Some(read_fact(options.check_timeout(), Box::pin(read(primary, Objects { etcd: &pair.standby, ..primary }))).await)
}

pub fn decide(_: &Facts, found: Option<Result<WorkloadsFact, FactError>>) -> Vec<Finding> {
    let fact = match found {
        Some(Ok(fact)) => fact,
        Some(Err(why)) => {
            let evidence = format!("it is not known whether the workloads fit on the standby ({why})");
            let warning = WarningId::WorkloadsUnknown.about(&[]);
            return vec![Finding::warn(Check::Workloads, warning, evidence, "run `etcd-sync drill`")];
        }
        None => return Vec::new(),
    };
    // The preflight cannot tell on which of the standby's nodes a DaemonSet should run.
    let placed = || fact.templates.iter().filter(|one| one.workload.kind != "DaemonSet" && !fact.nodes.is_empty());
    let has_node = |template: &&Template| fact.nodes.iter().any(|node| accepts(node, &template.spec));
    let titles = |templates: &mut dyn Iterator<Item = &Template>| templates.map(|one| one.workload.title()).collect();
    let lists: [(WarningId, Vec<String>, &str, &str); 3] = [
        (
            WarningId::NoNode,
            titles(&mut placed().filter(|template| !has_node(template))),
            "no node of the standby has the labels, the taints and the size for",
            "add or label nodes there",
        ),
        (
            WarningId::HaltedRollout,
            titles(&mut fact.templates.iter().filter(|template| fact.is_halted(template))),
            "after a switch, all pods get a revision that is not ready on the primary in",
            "finish the rollout, or roll it back",
        ),
        (
            WarningId::UnownedPods,
            fact.unowned.clone(),
            "pods are not copied, and no controller would create these again:",
            "give them a Deployment or another controller",
        ),
    ];
    let mut findings = Vec::new();
    for (id, names, problem, fix) in lists.into_iter().filter(|(_, names, ..)| !names.is_empty()) {
        let evidence = format!("{problem} {}", first(&names, names.len() as u64, NAMED_MAX));
        findings.push(Finding::warn(Check::Workloads, id.about(&[&names.join(",")]), evidence, fix));
    }
    for (resource, size, unit) in RESOURCES {
        let of_workload =
            |one: &Template| requests(&one.spec).get(resource).unwrap_or(&0.0) * one.workload.wanted as f64;
        let requested = placed().filter(has_node).map(of_workload).sum::<f64>() / size;
        let available = fact.nodes.iter().map(|node| allocatable(node, resource)).sum::<f64>() / size;
        if requested > available {
            let evidence =
                format!("the workloads request {requested:.1} {unit}, and the standby's nodes have {available:.1}");
            let warning = WarningId::TooFewResources.about(&[&resource]);
            findings.push(Finding::warn(Check::Workloads, warning, evidence, "add nodes to the standby"));
        }
    }
    findings
}

impl WorkloadsFact {
    /// Whether a StatefulSet has pods of its new revision, and none of them is ready.
    fn is_halted(&self, template: &Template) -> bool {
        let pods = self.revisions.get(&template.workload.uid).into_iter().flatten();
        let updated = pods.filter(|(revision, _)| Some(revision) == template.update_revision.as_ref());
        updated.map(|(_, is_ready)| *is_ready).max() == Some(false)
    }
}

async fn read(primary: Objects<'_>, standby: Objects<'_>) -> Result<WorkloadsFact, Error> {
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
