//! Checks that the standby's etcd has enough space for a copy.

use common_etcd::Quota;
use etcd_sync_model::findings::{Checked, Report, WarningId};

use super::CopyObservation;
use crate::cluster::space::{ASSUMED_QUOTA_HINT, STANDBY_SPACE_REMEDY, mebibytes};
use crate::preflight::sources::members::Members;

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    let in_use = |members: &Members| members.list.iter().map(|member| member.in_use_bytes).max().unwrap_or(0);
    let members = report.require(&seen.standby_members)?;
    let standby = in_use(members);
    let primary = in_use(report.require(&seen.primary_members)?);
    let Some(Quota { bytes: quota, is_assumed }) = members.quota else {
        report.pass("not checked: the standby's quota is turned off, or is too large to be the default");
        return Ok(());
    };
    let (mark, hint) = if is_assumed { ("(assumed) ", ASSUMED_QUOTA_HINT) } else { ("", "") };
    let [on_primary, on_standby, limit] = [primary, standby, quota].map(|bytes| mebibytes(bytes.unsigned_abs()));
    let usage = format!("the primary uses {on_primary}, and the standby uses {on_standby} of its {mark}{limit} quota");
    let fix = format!("{STANDBY_SPACE_REMEDY}{hint}");
    // A standby that cannot hold the primary's data cannot be filled or promoted. This is a failure only for a
    // first sync, because later the standby already has most of that data.
    if seen.is_first_sync && primary > quota {
        report.fail(format!("the standby's quota is too small: {usage}"), fix);
    } else if primary + standby > quota {
        let warning = WarningId::SmallQuota.about(&[&on_primary, &on_standby, &limit]);
        report.warn(warning, format!("the standby's quota may be too small: {usage}"), fix);
    }
    report.otherwise_pass(usage);
    Ok(())
}
