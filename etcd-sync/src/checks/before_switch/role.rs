//! Checks that the role and ID of each cluster match the link.

use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::same_id::{SAME_ID_REMEDY, SameId};
use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::{Checked, Level, Report, WarningId};

use super::SwitchObservation;
use crate::checks::sources::etcds::{PrimaryFact, StandbyFact};

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let standby = seen.standby_or_fail(report)?;
    match standby.record.role() {
        Role::Standby => {}
        Role::None => report.fail(
            "the standby has no role: no synchronizer has ever run on it",
            format!("check --link and {}", seen.endpoints_flag(Side::Standby)),
        ),
        Role::Primary => {
            report.fail(
                "the standby was already promoted, and is now the primary",
                seen.remedy("see `etcd-sync status`"),
            );
        }
        Role::Demoted { token } => report.fail(
            format!("the standby was marked as a demoted primary by run {token}"),
            seen.remedy("the primary and standby flags may be swapped. Check `etcd-sync journal`"),
        ),
        Role::Other(value) => report.fail(
            format!("the standby has the unknown role {value:?}"),
            "find out who wrote it before you continue; etcd-sync never writes this role",
        ),
    }
    let primary = report.require_or(&seen.primary, |report, cause| {
        let warning = WarningId::PrimaryDown.about(&[cause]);
        let evidence = format!("the primary does not answer ({cause})");
        report.expected_in_failover(Level::Fail, warning, evidence, seen.primary_down_remedy());
    })?;
    check_primary(seen, report, standby, primary);
    if standby.record.checkpoint.problem().is_none() {
        report.otherwise_pass(format!("role: standby (pair {}), synchronized from this primary", seen.link));
    }
    Ok(())
}

fn check_primary(seen: &SwitchObservation, report: &mut Report, standby: &StandbyFact, primary: &PrimaryFact) {
    let found = primary.cluster;
    let recorded = standby.checkpoint().map(|checkpoint| checkpoint.primary);
    if found == standby.cluster {
        report.fail(SameId(found).evidence(), SAME_ID_REMEDY);
    } else if let Some(recorded) = recorded.filter(|recorded| *recorded != found) {
        let evidence =
            format!("the primary is cluster {found}, but the standby was synchronized from cluster {recorded}");
        report.fail(evidence, format!("check {}", seen.endpoints_flag(Side::Primary)));
    }
    if let Role::Demoted { token } = &primary.role
        && standby.open_run().as_ref() != Some(token)
    {
        let evidence = format!("the primary was marked as demoted by another run ({token})");
        report.fail(evidence, seen.remedy("find that run with `etcd-sync journal`"));
    }
    if let Some(denied) = &primary.watch_denial {
        let evidence = "the primary's user may not watch all synchronized prefixes, so a switchover cannot detect when \
                        the writers have stopped";
        report.fail(evidence, denied);
    }
    if !primary.standby_of.is_empty() {
        let evidence = format!("the primary is itself a standby (pair {})", primary.standby_of.join(", "));
        report.fail(
            evidence,
            seen.remedy("the primary and standby flags may be swapped. You cannot switch from a standby"),
        );
    }
}
