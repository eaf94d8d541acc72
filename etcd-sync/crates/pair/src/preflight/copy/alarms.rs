//! Checks both etcd clusters for alarms.

use std::collections::BTreeSet;

use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::{Check, Finding, WarningId};

use crate::preflight::sources::members::{Member, Members};

/// Fails if the standby has an alarm. On the primary it is only a warning: reads still work, and the alarm may be the
/// reason for the switch.
pub fn decide(members: &Members) -> Vec<Finding> {
    let alarms = active_alarms(&members.standby);
    let of_primary = active_alarms(&members.primary);
    let mut findings = Vec::new();
    if !of_primary.is_empty() {
        let evidence = format!("the primary's etcd has raised alarms ({})", of_primary.join(", "));
        let warning = WarningId::PrimaryAlarm.about(&[&of_primary.join(", ")]);
        let fix = "run etcdctl alarm list on the primary. With NOSPACE, it refuses writes";
        findings.push(Finding::warn(Check::Alarms, warning, evidence, fix));
    }
    if alarms.is_empty() {
        if members.status_denied.contains(&Side::Standby) {
            let evidence = "it is not known whether the standby's etcd has raised an alarm";
            let warning = WarningId::AlarmsUnknown.about(&[]);
            let fix = "run etcdctl alarm list on the standby as root";
            findings.push(Finding::warn(Check::Alarms, warning, evidence, fix));
        }
        if findings.is_empty() {
            findings.push(Finding::pass(Check::Alarms, "the standby's etcd has raised no alarm"));
        }
        return findings;
    }
    let is_full = alarms.iter().any(|alarm| alarm.contains("NOSPACE"));
    let fix = if is_full {
        "compact it, run etcdctl defrag on every member, then etcdctl alarm disarm; or raise --quota-backend-bytes"
    } else {
        "run etcdctl alarm list, read etcd's log, and repair that cluster first"
    };
    let evidence = if is_full {
        "the standby etcd is out of space (alarm NOSPACE) and refuses writes".to_owned()
    } else {
        format!("the standby's etcd has raised alarms ({})", alarms.join(", "))
    };
    findings.push(Finding::fail(Check::Alarms, evidence, fix));
    findings
}

fn active_alarms(members: &[Member]) -> Vec<&str> {
    let alarms: BTreeSet<&str> = members.iter().flat_map(|member| &member.alarms).map(String::as_str).collect();
    alarms.into_iter().collect()
}
