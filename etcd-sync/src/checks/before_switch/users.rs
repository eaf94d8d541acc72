//! Checks that the standby's etcd has the primary's users and roles. They are not keys, so they are not synchronized.

use common_etcd::Error;
use etcd_sync_core::etcd::accounts::Accounts;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::findings::{Check, Finding, Level, WarningId};
use etcd_sync_pair::preflight::FactError;
use etcd_sync_pair::preflight::reads::read_fact;

use super::context::SwitchContext;
use super::facts::Facts;
use crate::checks::options::CHECK_TIMEOUT;

/// The maximum number of users or roles that are listed for each kind of difference.
const NAMED_MAX: usize = 10;
/// The name prefix of etcd-sync's own roles (docs/security.md), which differ between the clusters on purpose.
const OWN_ROLES: &str = "etcd-sync";

pub async fn gather(context: &SwitchContext<'_>) -> Sides<Result<Accounts, FactError>> {
    let etcds = context.etcds().await;
    let pair = &context.pair;
    let read = async |side: Side, answers: bool| {
        let etcd = pair.etcd(side);
        if !answers {
            return Err(FactError::Unreachable(side));
        }
        let accounts = async {
            match etcd.accounts().await {
                Err(Error::PermissionDenied { .. }) => Ok(None),
                other => other.map(Some),
            }
        };
        read_fact(CHECK_TIMEOUT, accounts)
            .await?
            .ok_or(FactError::Failed(format!("the {side}'s user lacks the root role, which is needed to list them")))
    };
    let (primary, standby) =
        tokio::join!(read(Side::Primary, etcds.primary.is_ok()), read(Side::Standby, etcds.standby.is_ok()));
    Sides { primary, standby }
}

pub fn decide(facts: &Facts, users: Sides<Result<Accounts, FactError>>) -> Vec<Finding> {
    let check = Check::Users;
    let (primary, standby) = match (&users.primary, &users.standby) {
        (Ok(primary), Ok(standby)) => (primary, standby),
        (Err(why), _) | (_, Err(why)) => {
            let evidence = format!("it is not known whether the standby has the primary's users ({why})");
            let fix = "as root, compare the output of etcdctl user list and etcdctl role list on both clusters";
            return vec![facts.expected_in_failover(
                check,
                WarningId::UsersUnknown.about(&[&why]),
                Level::Warn,
                evidence,
                fix,
            )];
        }
    };
    match (primary.is_enabled, standby.is_enabled) {
        (false, false) => return vec![Finding::pass(check, "authentication is off in both etcds")],
        (true, true) => {}
        (on_primary, _) => {
            let (on, off) = if on_primary { ("primary", "standby") } else { ("standby", "primary") };
            let evidence = format!("authentication is on in the {on}'s etcd and off in the {off}'s");
            let warning = WarningId::AuthenticationDiffers.about(&[&on, &off]);
            let fix = "create the same users and roles in both, and run etcdctl auth enable";
            return vec![Finding::warn(check, warning, evidence, fix)];
        }
    }
    let is_own = |role: &String| role.starts_with(OWN_ROLES);
    let users = || primary.users.iter().filter(|(_, roles)| roles.is_empty() || !roles.iter().all(is_own));
    let absent = users().filter(|(name, _)| !standby.users.contains_key(*name));
    let other =
        users().filter(|(name, roles)| standby.users.get(*name).is_some_and(|granted| !roles.is_subset(granted)));
    let roles = primary.roles.iter().filter(|(name, grants)| {
        !is_own(name) && !grants.is_subset(standby.roles.get(*name).unwrap_or(&Default::default()))
    });
    let lists: [(Vec<&String>, WarningId, &str, &str); 3] = [
        (absent.map(|(name, _)| name).collect(), WarningId::MissingUser, "user exists only on the primary", "user add"),
        (
            other.map(|(name, _)| name).collect(),
            WarningId::MissingRole,
            "user lacks a role on the standby",
            "user grant-role",
        ),
        (
            roles.map(|(name, _)| name).collect(),
            WarningId::MissingPermission,
            "role lacks a permission on the standby",
            "role grant-permission",
        ),
    ];
    // One finding for each name, so that a review of one does not hide the next.
    let mut findings = Vec::new();
    for (names, id, problem, command) in lists {
        let listed_names = names.iter().take(NAMED_MAX).map(|name| name.to_string());
        let rest = (names.len() > NAMED_MAX).then(|| format!("{} more", names.len() - NAMED_MAX));
        findings.extend(listed_names.chain(rest).map(|name| {
            let warning = id.about(&[&name]);
            let fix = format!("run etcdctl {command} on the standby");
            Finding::warn(check, warning, format!("a {problem}: {name}"), fix)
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
