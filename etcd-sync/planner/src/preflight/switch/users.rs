//! Whether applications can log in to the standby's etcd as they do on the primary. Users and roles are not keys, so they are not synchronized.

use etcd_sync_core::etcd::accounts::Accounts;

use crate::preflight::{Check, Finding};

/// Users or roles with a finding of their own, for each kind of difference.
const NAMED_MAX: usize = 10;

/// The roles of docs/security.md, which differ between the sides on purpose.
const OWN_ROLES: &str = "etcd-sync";

pub(super) fn judge(primary: &Accounts, standby: &Accounts) -> Vec<Finding> {
    let check = Check::Users;
    match (primary.is_enabled, standby.is_enabled) {
        (false, false) => return vec![Finding::pass(check, "authentication is off in both etcds")],
        (true, true) => {}
        (on_primary, _) => {
            let (on, off) = if on_primary { ("primary", "standby") } else { ("standby", "primary") };
            let evidence = format!("authentication is on in the {on}'s etcd and off in the {off}'s");
            return vec![Finding::warn(
                check,
                evidence,
                "create the same users and roles in both, and run etcdctl auth enable",
            )];
        }
    }
    let is_own = |role: &String| role.starts_with(OWN_ROLES);
    let users = || primary.users.iter().filter(|(_, roles)| roles.is_empty() || !roles.iter().all(is_own));
    let absent = users().filter(|(name, _)| !standby.users.contains_key(*name));
    let other = users().filter(|(name, roles)| standby.users.get(*name).is_some_and(|there| !roles.is_subset(there)));
    let roles = primary.roles.iter().filter(|(name, grants)| {
        !is_own(name) && !grants.is_subset(standby.roles.get(*name).unwrap_or(&Default::default()))
    });
    let lists: [(Vec<&String>, &str, &str); 3] = [
        (absent.map(|(name, _)| name).collect(), "user exists only on the primary", "user add"),
        (other.map(|(name, _)| name).collect(), "user lacks a role on the standby", "user grant-role"),
        (roles.map(|(name, _)| name).collect(), "role lacks a permission on the standby", "role grant-permission"),
    ];
    // One finding for each name, so that a review of one does not hide the next.
    let mut findings = Vec::new();
    for (names, what, command) in lists {
        let named = names.iter().take(NAMED_MAX).map(|name| name.to_string());
        let rest = (names.len() > NAMED_MAX).then(|| format!("{} more", names.len() - NAMED_MAX));
        findings.extend(named.chain(rest).map(|name| {
            Finding::warn(check, format!("a {what}: {name}"), format!("run etcdctl {command} on the standby"))
        }));
    }
    if findings.is_empty() {
        return vec![Finding::pass(
            check,
            "the standby has the primary's users and roles; passwords cannot be compared",
        )];
    }
    findings
}
