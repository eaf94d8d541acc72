//! Checks that clients can resume their watches after a switch.

use etcd_sync_model::findings::{Check, Finding, Level, Purpose, WarningId};
use etcd_sync_pair::cluster::reconnect::retry_broken;
use etcd_sync_pair::preflight::reads::{FactError, read_fact};
use etcd_sync_pair::preflight::sources::prefixes::is_plain_pair;

use super::context::SwitchContext;
use super::facts::Facts;
use crate::checks::options::CHECK_TIMEOUT;

/// Whether this is a plain etcd pair.
pub async fn is_plain(context: &SwitchContext<'_>) -> Result<bool, FactError> {
    let etcds = context.etcds().await;
    let pair = &context.pair;
    let scope = &context.options.config.scope;
    let ask = || is_plain_pair(&pair.standby, scope);
    etcds.standby.as_ref().map_err(FactError::clone)?;
    read_fact(CHECK_TIMEOUT, retry_broken(ask)).await
}

/// Reports a standby revision that is too low. This fails only a switchover of Kubernetes clusters.
pub fn decide(facts: &Facts) -> Vec<Finding> {
    let check = Check::Revisions;
    let Some(revisions) = facts.revisions() else {
        return vec![Finding::pass(check, "not checked: the standby's etcd holds no Kubernetes data")];
    };
    if revisions.watches_can_resume() {
        return vec![Finding::pass(check, revisions.line())];
    }
    let level = if facts.purpose == Purpose::Switchover && !facts.is_plain { Level::Fail } else { Level::Warn };
    let fix = match facts.purpose {
        Purpose::Failover => "restart these clients after the failover",
        _ if facts.is_plain => {
            "raise the standby's revision with `etcd-sync revisions`, or restart these clients after a switch"
        }
        _ => {
            "raise the standby's revision with `etcd-sync revisions`. Until then, a switchover needs --accept \
             revisions, and you must restart these clients after it"
        }
    };
    vec![
        Finding::warn(
            check,
            WarningId::StaleWatches.about(&[&revisions.standby, &revisions.primary]),
            revisions.line(),
            fix,
        )
        .with_level(level),
    ]
}
