//! Checks that the standby's etcd has the primary's users and roles. They are not keys, so they are not synchronized.

use etcd_sync_core::etcd::accounts::Accounts;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::findings::{Checked, Report, WarningId};
use etcd_sync_model::read_error::ReadError;

use super::SwitchObservation;
use super::context::SwitchContext;
use crate::checks::options::CHECK_TIMEOUT;

/// The maximum number of users or roles that are listed for each kind of difference.
const NAMED_MAX: usize = 10;
/// The name prefix of etcd-sync's own roles (docs/security.md), which differ between the clusters on purpose.
const OWN_ROLES: &str = "etcd-sync";

pub async fn read(context: &SwitchContext<'_>) -> Result<Sides<Accounts>, ReadError> {
    let read =
        async |side: Side| match context.read(&Side::BOTH, CHECK_TIMEOUT, context.pair.etcd(side).accounts()).await {
            Err(ReadError::Denied(_)) => {
                Err(ReadError::Denied(format!("the {side}'s user lacks the root role, which is needed to list them")))
            }
            accounts => accounts,
        };
    let (primary, standby) = tokio::join!(read(Side::Primary), read(Side::Standby));
    Ok(Sides { primary: primary?, standby: standby? })
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let what = "whether the standby has the primary's users";
    let fix = "as root, compare the output of etcdctl user list and etcdctl role list on both clusters";
    let Sides { primary, standby } = report.require_known(&seen.accounts, WarningId::UsersUnknown, what, fix)?;
    match (primary.is_enabled, standby.is_enabled) {
        (false, false) => report.pass("authentication is off in both etcds"),
        (true, true) => compare(report, primary, standby),
        (on_primary, _) => {
            let (on, off) = if on_primary { ("primary", "standby") } else { ("standby", "primary") };
            let evidence = format!("authentication is on in the {on}'s etcd and off in the {off}'s");
            let fix = "create the same users and roles in both, and run etcdctl auth enable";
            report.warn(WarningId::AuthenticationDiffers.about(&[&on, &off]), evidence, fix);
        }
    }
    Ok(())
}

fn compare(report: &mut Report, primary: &Accounts, standby: &Accounts) {
    let is_own = |role: &String| role.starts_with(OWN_ROLES);
    let users = || primary.users.iter().filter(|(_, roles)| roles.is_empty() || !roles.iter().all(is_own));
    let absent = users().filter(|(name, _)| !standby.users.contains_key(*name));
    let other =
        users().filter(|(name, roles)| standby.users.get(*name).is_some_and(|granted| !roles.is_subset(granted)));
    let roles = primary.roles.iter().filter(|(name, grants)| {
        !is_own(name) && !grants.is_subset(standby.roles.get(*name).unwrap_or(&Default::default()))
    });
    // One finding for each name, so that a review of one does not hide the next.
    let mut warn = |names: Vec<&String>, id: WarningId, problem: &str, command: &str| {
        let rest = (names.len() > NAMED_MAX).then(|| format!("{} more", names.len() - NAMED_MAX));
        for name in names.into_iter().take(NAMED_MAX).chain(&rest) {
            report.warn(
                id.about(&[name]),
                format!("a {problem}: {name}"),
                format!("run etcdctl {command} on the standby"),
            );
        }
    };
    warn(absent.map(|(name, _)| name).collect(), WarningId::MissingUser, "user exists only on the primary", "user add");
    let users = other.map(|(name, _)| name).collect();
    warn(users, WarningId::MissingRole, "user lacks a role on the standby", "user grant-role");
    let roles = roles.map(|(name, _)| name).collect();
    warn(roles, WarningId::MissingPermission, "role lacks a permission on the standby", "role grant-permission");
    report.otherwise_pass("the standby has the primary's users and roles; passwords cannot be compared");
}
