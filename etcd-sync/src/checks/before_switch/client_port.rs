//! Reports whether the client port of each etcd member is open.

use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::Phase;
use etcd_sync_model::findings::{Check, Finding, WarningId};

use super::context::SwitchContext;
use super::facts::Facts;
use crate::checks::sources::connections::PortFact;

/// A checkpoint younger than this shows that a synchronizer is streaming.
const CHECKPOINT_AGE_MAX_MS: u64 = 30_000;

pub async fn gather(context: &SwitchContext<'_>) -> Vec<PortFact> {
    context.connections().await.ports.clone()
}

pub fn decide(facts: &Facts, ports: Vec<PortFact>) -> Vec<Finding> {
    let problems: Vec<Finding> =
        [closed_primary(facts, &ports), unreachable_members(facts, &ports)].into_iter().flatten().collect();
    if !problems.is_empty() {
        return problems;
    }
    vec![Finding::pass(Check::ClientPort, if ports.is_empty() { "not checked".to_owned() } else { describe(&ports) })]
}

/// A closed port of the primary fails the check only if a synchronizer is streaming from it.
fn closed_primary(facts: &Facts, ports: &[PortFact]) -> Option<Finding> {
    let of_primary = ports.iter().filter(|port| port.side == Side::Primary);
    let reason_text = of_primary.clone().find_map(|port| port.connect_error.as_deref());
    let closed = of_primary.clone().count() > 0 && of_primary.clone().all(|port| port.connect_error.is_some());
    if closed && streams(facts) {
        let evidence = format!(
            "a synchronizer streams from the primary, but its client port is not reachable from here ({}; {})",
            describe(ports),
            reason_text.unwrap_or_default()
        );
        let fix = format!(
            "this machine cannot reach the primary, or {} is wrong. Run this command where the synchronizer runs",
            facts.endpoints_flag(Side::Primary)
        );
        let warning = WarningId::PortClosed.about(&[&describe(ports), &reason_text.unwrap_or_default()]);
        return Some(facts.fail_unless_failover(Check::ClientPort, warning, evidence, fix));
    }
    None
}

/// Names the members that do not answer, although the standby does.
fn unreachable_members(facts: &Facts, ports: &[PortFact]) -> Option<Finding> {
    let closed = ports.iter().filter(|port| port.side == Side::Standby && port.connect_error.is_some());
    let members = closed.map(|port| port.address.as_str()).collect::<Vec<_>>().join(", ");
    if members.is_empty() || facts.standby.is_err() {
        return None;
    }
    let evidence = format!("these members of the standby cannot be reached, so they were not checked: {members}");
    let fix = "start or replace them before the standby must serve users. If only a firewall hides them, check them with \
               `etcdctl endpoint health --cluster`";
    Some(Finding::warn(Check::ClientPort, WarningId::MemberUnreachable.about(&[&members]), evidence, fix))
}

fn describe(ports: &[PortFact]) -> String {
    let described = ports.iter().map(|port| {
        let state = if port.connect_error.is_none() { "open" } else { "closed" };
        format!("{} {}: {state}", port.side, port.address)
    });
    described.collect::<Vec<_>>().join(", ")
}

/// Whether a synchronizer reads from the primary, as the standby's record shows.
fn streams(facts: &Facts) -> bool {
    let Ok(standby) = &facts.standby else { return false };
    let fresh = facts.checkpoint().is_some_and(|checkpoint| {
        checkpoint.phase == Phase::Streaming && facts.now_ms.ms_since(checkpoint.at_ms) < CHECKPOINT_AGE_MAX_MS
    });
    standby.leader.is_some() && standby.paused.is_none() && fresh
}
