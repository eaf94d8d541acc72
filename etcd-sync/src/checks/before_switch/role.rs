//! Checks that the role and ID of each cluster match the link.

use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::same_id::{SAME_ID_REMEDY, SameId};
use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::{Check, Finding, Level, WarningId};

use super::facts::Facts;
use crate::checks::sources::etcds::{PrimaryFact, StandbyFact};

pub fn decide(facts: &Facts) -> Vec<Finding> {
    let check = Check::Role;
    let Ok(standby) = &facts.standby else { return facts.standby_unreadable(check) };
    let mut findings = Vec::new();
    match &standby.role {
        Role::Standby => {}
        Role::None => findings.push(Finding::fail(
            check,
            "the standby has no role: no synchronizer has ever run on it",
            format!("check --link and {}", facts.endpoints_flag(Side::Standby)),
        )),
        Role::Primary => findings.push(Finding::fail(
            check,
            "the standby was already promoted, and is now the primary",
            facts.remedy("see `etcd-sync status`"),
        )),
        Role::Demoted { token } => findings.push(Finding::fail(
            check,
            format!("the standby was marked as a demoted primary by run {token}"),
            facts.remedy("the primary and standby flags may be swapped. Check `etcd-sync journal`"),
        )),
        Role::Other(value) => findings.push(Finding::fail(
            check,
            format!("the standby has the unknown role {value:?}"),
            "find out who wrote it before you continue; etcd-sync never writes this role",
        )),
    }
    match &facts.primary {
        Err(why) => findings.push(facts.expected_in_failover(
            check,
            WarningId::PrimaryDown.about(&[&why]),
            Level::Fail,
            format!("the primary does not answer ({why})"),
            facts.primary_down_remedy(),
        )),
        Ok(primary) => findings.extend(primary_role(facts, standby, primary)),
    }
    if findings.is_empty() {
        findings
            .push(Finding::pass(check, format!("role: standby (pair {}), synchronized from this primary", facts.link)));
    }
    findings
}

fn primary_role(facts: &Facts, standby: &StandbyFact, primary: &PrimaryFact) -> Vec<Finding> {
    let check = Check::Role;
    let mut findings = Vec::new();
    let recorded = facts.checkpoint().map(|checkpoint| checkpoint.primary);
    if primary.cluster == standby.cluster {
        let same = SameId(primary.cluster);
        findings.push(Finding::fail(check, same.evidence(), SAME_ID_REMEDY));
    } else if let Some(recorded) = recorded.filter(|recorded| *recorded != primary.cluster) {
        findings.push(Finding::fail(
            check,
            format!(
                "the primary is cluster {}, but the standby was synchronized from cluster {recorded}",
                primary.cluster
            ),
            format!("check {}", facts.endpoints_flag(Side::Primary)),
        ));
    }
    if let Role::Demoted { token } = &primary.role
        && standby.open_run.as_ref() != Some(token)
    {
        findings.push(Finding::fail(
            check,
            format!("the primary was marked as demoted by another run ({token})"),
            facts.remedy("find that run with `etcd-sync journal`"),
        ));
    }
    if let Some(denied) = &primary.watch_denial {
        findings.push(Finding::fail(
            check,
            "the primary's user may not watch all synchronized prefixes, so a switchover cannot detect when the \
             writers have stopped",
            denied,
        ));
    }
    if !primary.standby_of.is_empty() {
        findings.push(Finding::fail(
            check,
            format!("the primary is itself a standby (pair {})", primary.standby_of.join(", ")),
            facts.remedy("the primary and standby flags may be swapped. You cannot switch from a standby"),
        ));
    }
    findings
}
