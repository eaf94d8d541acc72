//! Names the workloads that run on the primary, and would not run on the standby.

mod pods;

use std::collections::HashMap;

use common_etcd::Error;
use common_text::first;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::holds::name as namespaced_name;
use etcd_sync_core::link::pods::is_exempt;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::pod::Pod as StoredPod;
use etcd_sync_model::findings::{Checked, Report, WarningId};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::workloads::Pod;
use etcd_sync_pair::cluster::pod_families::visit_families;
use etcd_sync_pair::cluster::read::Scan;
use k8s_openapi::api::core::v1::Node;

use self::pods::{PodRanges, ReportedPods};
use super::SwitchObservation;
use super::context::SwitchContext;
use crate::kubernetes::placement::nodes::{accepts, allocatable, requests};
use crate::kubernetes::placement::{Objects, Template};

/// The label of a StatefulSet's pods that has their revision.
const REVISION_LABEL: &str = "controller-revision-hash";
/// The resources that are added up, each with its unit in a message.
const RESOURCES: [(&str, f64, &str); 2] = [("cpu", 1.0, "CPUs"), ("memory", (1_u64 << 30) as f64, "GiB of memory")];
/// Pods in the first page of each workload.
const PAGE: i64 = 10;
const NAMED_MAX: usize = 5;

#[derive(Default)]
pub struct WorkloadsFact {
    /// The workloads that have a ready pod on the primary.
    demands: Vec<Demand>,
    /// The standby's nodes. Empty if they prove nothing, because an autoscaler adds others.
    nodes: Vec<Node>,
    /// The primary's pods that have no owner, as `NAMESPACE/NAME`.
    unowned: Vec<String>,
    /// The revision of each pod of a StatefulSet, and whether it is ready, by the UID of that set.
    revisions: HashMap<String, Vec<(String, bool)>>,
}

/// The needs of one workload.
struct Demand {
    title: String,
    uid: String,
    is_daemon_set: bool,
    /// See [`Template::update_revision`].
    update_revision: Option<String>,
    /// Whether a node of the standby accepts its pods.
    has_node: bool,
    /// The sum of its pods' requests for each of the [`RESOURCES`].
    requests: [f64; RESOURCES.len()],
}

/// A failover reports the real result instead.
pub async fn read(
    context @ SwitchContext { options, pair, .. }: &SwitchContext<'_>,
) -> Result<WorkloadsFact, ReadError> {
    context.skip_in_failover()?;
    context.await_comparison().await;
    let primary = Objects { etcd: &pair.primary, scope: &options.config.scope, encryption: options.encryption };
    let read = Box::pin(read_objects(primary, Objects { etcd: &pair.standby, ..primary }));
    context.read(&Side::BOTH, options.check_timeout(), read).await
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let what = "whether the workloads fit on the standby";
    let fact = report.require_known(&seen.workloads, WarningId::WorkloadsUnknown, what, "run `etcd-sync drill`")?;
    // The preflight cannot tell on which of the standby's nodes a DaemonSet should run.
    let placed = || fact.demands.iter().filter(|one| !one.is_daemon_set && !fact.nodes.is_empty());
    let mut warn = |id: WarningId, names: Vec<String>, problem: &str, fix: &str| {
        if !names.is_empty() {
            let evidence = format!("{problem} {}", first(&names, names.len() as u64, NAMED_MAX));
            report.warn(id.about(&[&names.join(",")]), evidence, fix);
        }
    };
    let names = placed().filter(|one| !one.has_node).map(|one| one.title.clone()).collect();
    let problem = "no node of the standby has the labels, the taints and the size for";
    warn(WarningId::NoNode, names, problem, "add or label nodes there");
    let names = fact.demands.iter().filter(|one| fact.is_halted(one)).map(|one| one.title.clone()).collect();
    let problem = "after a switch, all pods get a revision that is not ready on the primary in";
    warn(WarningId::HaltedRollout, names, problem, "finish the rollout, or roll it back");
    let problem = "pods are not copied, and no controller would create these again:";
    warn(WarningId::UnownedPods, fact.unowned.clone(), problem, "give them a Deployment or another controller");
    for (index, (resource, size, unit)) in RESOURCES.into_iter().enumerate() {
        let requested = placed().filter(|one| one.has_node).map(|one| one.requests[index]).sum::<f64>() / size;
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

impl Demand {
    fn new(Template { workload, spec, update_revision, .. }: Template, nodes: &[Node]) -> Demand {
        let of_pod = requests(&spec);
        let requests = RESOURCES.map(|(resource, ..)| of_pod.get(resource).unwrap_or(&0.0) * workload.wanted as f64);
        let has_node = nodes.iter().any(|node| accepts(node, &spec));
        let is_daemon_set = workload.kind == "DaemonSet";
        Demand { title: workload.title(), uid: workload.uid, is_daemon_set, update_revision, has_node, requests }
    }
}

impl WorkloadsFact {
    /// Records a pod of the primary, and returns whether it is known to have an owner.
    fn add_pod(&mut self, keyring: &Keyring, stored: &KeyValue) -> bool {
        let plain = keyring.decrypt(&stored.key, &stored.value).unwrap_or_default();
        let Some(StoredPod { header, node, is_finished, .. }) = StoredPod::decode(&plain) else { return false };
        let has_owner = !header.owners.is_empty();
        if is_finished || header.deleting {
            return has_owner;
        }
        if !has_owner && !node.is_empty() && !is_exempt(&header) {
            self.unowned.push(namespaced_name(&stored.key));
        } else if let Some(revision) = header.label(REVISION_LABEL)
            && let Some(pod) = Pod::decode(keyring, stored)
        {
            self.revisions.entry(pod.controller.clone()).or_default().push((revision.to_owned(), pod.is_ready()));
        }
        has_owner
    }

    /// Whether a StatefulSet has pods of its new revision, and none of them is ready.
    fn is_halted(&self, demand: &Demand) -> bool {
        let pods = self.revisions.get(&demand.uid).into_iter().flatten();
        let updated = pods.filter(|(revision, _)| Some(revision) == demand.update_revision.as_ref());
        updated.map(|(_, is_ready)| *is_ready).max() == Some(false)
    }
}

async fn read_objects(primary: Objects<'_>, standby: Objects<'_>) -> Result<WorkloadsFact, Error> {
    let Objects { etcd, scope, encryption } = primary;
    let (nodes, has_autoscaler) = tokio::try_join!(standby.nodes(), standby.has_autoscaler())?;
    let nodes = nodes.filter(|_| !has_autoscaler).unwrap_or_default();
    let mut reported = Vec::new();
    let select = |template: Template| {
        reported.extend(ReportedPods::of(scope, &template));
        (template.workload.reported_ready > 0).then(|| Demand::new(template, &nodes))
    };
    let demands = primary.templates(select).await?;
    let ranges = PodRanges::find(etcd, scope, reported).await?;
    let mut fact = WorkloadsFact { demands, nodes, ..WorkloadsFact::default() };
    let is_wanted = |key: &[u8]| primary.starts_at_promotion(key) && !scope.in_scope(key);
    let add = |stored: KeyValue| {
        if is_wanted(&stored.key) {
            fact.add_pod(&encryption.keyring, &stored);
        }
    };
    Scan::objects(etcd, encryption, ranges.unexplained, PAGE).for_each(add).await?;
    let lacks_owner = |stored: &KeyValue| !fact.add_pod(&encryption.keyring, stored);
    visit_families(etcd, encryption, ranges.others, is_wanted, lacks_owner).await?;
    // Sort as the keys do, because a review names the whole list.
    fact.unowned.sort();
    Ok(fact)
}
