//! Reports whether the client port of each etcd member is open.

use common_text::UnixMs;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::Phase;
use etcd_sync_model::findings::{Checked, Report, WarningId};

use super::SwitchObservation;
use crate::checks::sources::connections::PortFact;
use crate::checks::sources::etcds::StandbyFact;

/// A checkpoint younger than this shows that a synchronizer is streaming.
const CHECKPOINT_AGE_MAX_MS: u64 = 30_000;

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let ports = &seen.connections.ports;
    let standby = report.require(&seen.standby)?;
    // A closed port of the primary is a problem only if a synchronizer is streaming from it.
    let mut of_primary = ports.iter().filter(|port| port.side == Side::Primary).map(|port| port.connect_error.as_ref());
    if let Some(error) = of_primary.next().flatten()
        && of_primary.all(|error| error.is_some())
        && streams(standby, seen.now_ms)
    {
        let evidence = format!(
            "a synchronizer streams from the primary, but its client port is not reachable from here ({}; {error})",
            describe(ports)
        );
        let fix = format!(
            "this machine cannot reach the primary, or {} is wrong. Run this command where the synchronizer runs",
            seen.endpoints_flag(Side::Primary)
        );
        report.fail_unless_failover(WarningId::PortClosed.about(&[&describe(ports), error]), evidence, fix);
    }
    let closed = ports.iter().filter(|port| port.side == Side::Standby && port.connect_error.is_some());
    let members = closed.map(|port| port.address.as_str()).collect::<Vec<_>>().join(", ");
    if !members.is_empty() {
        let evidence = format!("these members of the standby cannot be reached, so they were not checked: {members}");
        let fix = "start or replace them before the standby must serve users. If only a firewall hides them, check them \
                   with `etcdctl endpoint health --cluster`";
        report.warn(WarningId::MemberUnreachable.about(&[&members]), evidence, fix);
    }
    report.otherwise_pass(if ports.is_empty() { "not checked".to_owned() } else { describe(ports) });
    Ok(())
}

fn describe(ports: &[PortFact]) -> String {
    let described = ports.iter().map(|port| {
        let state = if port.connect_error.is_none() { "open" } else { "closed" };
        format!("{} {}: {state}", port.side, port.address)
    });
    described.collect::<Vec<_>>().join(", ")
}

/// Whether a synchronizer reads from the primary, as the standby's record shows.
fn streams(standby: &StandbyFact, now_ms: UnixMs) -> bool {
    let fresh = standby.checkpoint().is_some_and(|checkpoint| {
        checkpoint.phase == Phase::Streaming && now_ms.ms_since(checkpoint.at_ms) < CHECKPOINT_AGE_MAX_MS
    });
    !standby.record.candidates.is_empty() && standby.record.condition.is_none() && fresh
}
