//! Warns about etcd versions with known bugs.

use common_etcd::version_warning;
use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::{Checked, Report, WITHOUT_STATUS, WarningId};
use etcd_sync_model::read_error::ReadError;

use super::CopyObservation;
use crate::preflight::sources::members::Member;

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    for (side, members) in [(Side::Primary, &seen.primary_members), (Side::Standby, &seen.standby_members)] {
        let members = report.require_or(members, |report, cause| {
            if matches!(cause.why, ReadError::Denied(_)) {
                let fix = "upgrade it to 3.5.32, 3.6.12 or later, where reading the status needs no root role";
                report.warn(WarningId::StatusDenied.about(&[&side]), format!("{cause}. {WITHOUT_STATUS}"), fix);
            }
        });
        for Member { endpoint, version, .. } in members.iter().flat_map(|members| &members.list) {
            if let Some(problem) = &version_warning(version) {
                let warning = WarningId::VersionProblem.about(&[&side, endpoint, problem]);
                let fix = "upgrade that etcd before you rely on this pair";
                report.warn(warning, format!("{side} member {endpoint}: {problem}"), fix);
            }
        }
    }
    report.otherwise_pass("no member runs an unsupported version");
    Ok(())
}
