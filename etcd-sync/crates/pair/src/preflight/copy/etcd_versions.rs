//! Warns about etcd versions with known bugs.

use etcd_sync_model::findings::{Check, Finding, WITHOUT_STATUS, WarningId};

use crate::preflight::sources::members::Members;

pub fn decide(members: &Members) -> Vec<Finding> {
    let sides = [("primary", &members.primary), ("standby", &members.standby)];
    let all = sides.into_iter().flat_map(|(side, members)| members.iter().map(move |member| (side, member)));
    let mut warned: Vec<Finding> = all
        .filter_map(|(side, member)| {
            let warning = member.version_warning.as_ref()?;
            let evidence = format!("{side} member {}: {warning}", member.endpoint);
            let warning = WarningId::VersionProblem.about(&[&side, &member.endpoint, &warning]);
            let fix = "upgrade that etcd before you rely on this pair";
            Some(Finding::warn(Check::EtcdVersions, warning, evidence, fix))
        })
        .collect();
    for side in &members.status_denied {
        let evidence = format!("the {side}'s etcd denies its status to this user. {WITHOUT_STATUS}");
        let warning = WarningId::StatusDenied.about(&[&side]);
        let fix = "upgrade it to 3.5.32, 3.6.12 or later, where reading the status needs no root role";
        warned.push(Finding::warn(Check::EtcdVersions, warning, evidence, fix));
    }
    if warned.is_empty() {
        vec![Finding::pass(Check::EtcdVersions, "no member runs an unsupported version")]
    } else {
        warned
    }
}
