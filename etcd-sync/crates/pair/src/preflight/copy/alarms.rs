//! Checks both etcd clusters for alarms.

use std::collections::BTreeSet;

use etcd_sync_model::findings::{Checked, Report, WarningId};
use etcd_sync_model::read_error::ReadError;

use super::CopyObservation;
use crate::preflight::sources::members::Members;

/// An alarm on the primary is only a warning: reads still work, and the alarm may be the reason for the switch.
pub fn check_primary(seen: &CopyObservation, report: &mut Report) -> Checked {
    let alarms = active_alarms(report.require(&seen.primary_members)?);
    if !alarms.is_empty() {
        let evidence = format!("the primary's etcd has raised alarms ({alarms})");
        let fix = "run etcdctl alarm list on the primary. With NOSPACE, it refuses writes";
        report.warn(WarningId::PrimaryAlarm.about(&[&alarms]), evidence, fix);
    }
    Ok(())
}

pub fn check_standby(seen: &CopyObservation, report: &mut Report) -> Checked {
    let alarms = active_alarms(report.require_or(&seen.standby_members, |report, cause| {
        if matches!(cause.why, ReadError::Denied(_)) {
            let evidence = "it is not known whether the standby's etcd has raised an alarm";
            report.warn(WarningId::AlarmsUnknown.about(&[]), evidence, "run etcdctl alarm list on the standby as root");
        }
    })?);
    if alarms.contains("NOSPACE") {
        report.fail(
            "the standby etcd is out of space (alarm NOSPACE) and refuses writes",
            "compact it, run etcdctl defrag on every member, then etcdctl alarm disarm; or raise --quota-backend-bytes",
        );
    } else if !alarms.is_empty() {
        let fix = "run etcdctl alarm list, read etcd's log, and repair that cluster first";
        report.fail(format!("the standby's etcd has raised alarms ({alarms})"), fix);
    }
    report.otherwise_pass("the standby's etcd has raised no alarm");
    Ok(())
}

fn active_alarms(members: &Members) -> String {
    let alarms: BTreeSet<&str> = members.list.iter().flat_map(|member| &member.alarms).map(String::as_str).collect();
    Vec::from_iter(alarms).join(", ")
}
