//! Checks that each volume has one writer, and that the standby can run pods.

use etcd_sync_model::findings::{Check, Finding, WarningId};
use etcd_sync_model::journal::VolumePods;

use super::context::SwitchContext;
use super::facts::Facts;
use crate::checks::sources::volumes::VolumesFact;
use crate::kubernetes::volumes::plan::{Cordons, primary_summary, standby_remedy, standby_summary};

pub async fn gather(context: &SwitchContext<'_>) -> VolumesFact {
    context.volumes().await.clone()
}

/// Returns nothing about a cluster that does not answer, because other checks report that.
pub fn decide(facts: &Facts, volumes: VolumesFact) -> Vec<Finding> {
    if facts.standby.is_err() {
        return Vec::new();
    }
    let mut findings = Vec::new();
    if facts.primary.is_ok() {
        findings.extend(primary_pods(&volumes.pods.primary));
    }
    findings.extend(standby_pods(&volumes.pods.standby));
    findings.extend(cordons(&volumes.standby_cordons, facts.kubernetes.standby));
    findings
}

fn primary_pods(pods: &VolumePods) -> Option<Finding> {
    if pods.incomplete {
        let fix = "check --encryption-config, and that the primary's etcd user may read pods";
        let warning = WarningId::PodsUnknown.about(&[&"primary"]);
        return Some(Finding::warn(Check::Volumes, warning, primary_summary(pods), fix));
    }
    let evidence = format!("{}. A switchover shows how to stop them", primary_summary(pods));
    (!pods.is_empty()).then(|| Finding::pass(Check::Volumes, evidence))
}

fn standby_pods(pods: &VolumePods) -> Option<Finding> {
    let id = if pods.pods.is_empty() { WarningId::PodsUnknown } else { WarningId::StandbyPods };
    let warning = id.about(&[&"standby"]);
    (!pods.is_empty()).then(|| Finding::warn(Check::Volumes, warning, standby_summary(pods), standby_remedy(pods)))
}

fn cordons(nodes: &Cordons, has_kubernetes: bool) -> Option<Finding> {
    if nodes.has_schedulable_node {
        return None;
    }
    if nodes.incomplete {
        let evidence = "the standby's nodes could not be read, so they may all be cordoned";
        let fix = "check them with kubectl get nodes";
        return has_kubernetes
            .then(|| Finding::warn(Check::Volumes, WarningId::CordonsUnknown.about(&[]), evidence, fix));
    }
    let evidence = "all nodes of the standby are cordoned, so it cannot start pods after a switch";
    let fix = format!("on the standby, run: {}", nodes.uncordon_command());
    let warning = WarningId::StandbyCordoned.about(&[]);
    (!nodes.cordoned.is_empty()).then(|| Finding::warn(Check::Volumes, warning, evidence, fix))
}
