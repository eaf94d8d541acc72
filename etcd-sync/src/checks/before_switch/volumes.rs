//! Checks that each volume has one writer, and that the standby can run pods.

use std::time::Duration;

use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::findings::{Checked, Observed, Report, WarningId};
use etcd_sync_model::journal::VolumePods;
use etcd_sync_pair::cluster::reconnect::retry_broken;

use super::SwitchObservation;
use super::context::SwitchContext;
use crate::kubernetes::volumes::plan::{Cordons, primary_summary, standby_remedy, standby_summary};
use crate::kubernetes::volumes::reader::VolumeReader;

/// The time limit of each read while a failover waits for the result.
const EMERGENCY_TIMEOUT: Duration = Duration::from_secs(3);

pub struct VolumesFact {
    /// The pods that use waiting volumes.
    pub pods: Sides<Observed<VolumePods>>,
    pub standby_cordons: Observed<Cordons>,
}

pub async fn read(context @ SwitchContext { options, pair, .. }: &SwitchContext<'_>) -> VolumesFact {
    let reader = VolumeReader { scope: &options.config.scope, encryption: options.encryption };
    let limit = if options.is_emergency { EMERGENCY_TIMEOUT } else { options.check_timeout() };
    let pods = async {
        context.await_comparison().await;
        let claims = context.read(&[Side::Standby], limit, retry_broken(|| reader.waiting_claims(pair))).await;
        let read = async |side: Side| {
            let claims = claims.as_ref().map_err(Clone::clone)?;
            if claims.pod_directories().is_empty() {
                return Ok(VolumePods::default());
            }
            context.read(&[side], limit, retry_broken(|| reader.likely_pods(pair.etcd(side), claims))).await
        };
        let (primary, standby) = tokio::join!(read(Side::Primary), read(Side::Standby));
        Sides { primary, standby: standby.map(VolumePods::started) }.map(Observed::from)
    };
    let cordons = context.read(&[Side::Standby], limit, retry_broken(|| reader.cordons(&pair.standby)));
    let (pods, cordons) = tokio::join!(pods, cordons);
    VolumesFact { pods, standby_cordons: cordons.into() }
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let VolumesFact { pods, standby_cordons } = &seen.volumes;
    report.require(&seen.standby)?;
    if !seen.is_primary_down
        && let Ok(pods) = report.require_or(&pods.primary, |report, _| primary_pods(report, &VolumePods::unknown()))
    {
        primary_pods(report, pods);
    }
    if let Ok(pods) = report.require_or(&pods.standby, |report, _| standby_pods(report, &VolumePods::unknown())) {
        standby_pods(report, pods);
    }
    let nodes = report.require_or(standby_cordons, |report, _| cordons(report, &Cordons::unknown()))?;
    if seen.kubernetes.standby || !nodes.incomplete {
        cordons(report, nodes);
    }
    Ok(())
}

fn primary_pods(report: &mut Report, pods: &VolumePods) {
    if pods.incomplete {
        let fix = "check --encryption-config, and that the primary's etcd user may read pods";
        report.warn(WarningId::PodsUnknown.about(&[&"primary"]), primary_summary(pods), fix);
    } else if !pods.is_empty() {
        report.pass(format!("{}. A switchover shows how to stop them", primary_summary(pods)));
    }
}

fn standby_pods(report: &mut Report, pods: &VolumePods) {
    let id = if pods.pods.is_empty() { WarningId::PodsUnknown } else { WarningId::StandbyPods };
    if !pods.is_empty() {
        report.warn(id.about(&[&"standby"]), standby_summary(pods), standby_remedy(pods));
    }
}

fn cordons(report: &mut Report, nodes: &Cordons) {
    if nodes.has_schedulable_node {
        return;
    }
    if nodes.incomplete {
        let evidence = "the standby's nodes could not be read, so they may all be cordoned";
        report.warn(WarningId::CordonsUnknown.about(&[]), evidence, "check them with kubectl get nodes");
    } else if !nodes.cordoned.is_empty() {
        let evidence = "all nodes of the standby are cordoned, so it cannot start pods after a switch";
        let fix = format!("on the standby, run: {}", nodes.uncordon_command());
        report.warn(WarningId::StandbyCordoned.about(&[]), evidence, fix);
    }
}
