//! Checks that clients can resume their watches after a switch.

use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::{Checked, Level, Purpose, Report, WarningId};
use etcd_sync_pair::cluster::reconnect::retry_broken;
use etcd_sync_pair::preflight::sources::prefixes::is_plain_pair;

use super::SwitchObservation;
use super::context::SwitchContext;
use crate::checks::options::CHECK_TIMEOUT;

/// Whether this is known to be a plain etcd pair. After a failed read, the reads of the check `prefix` decide.
pub async fn is_plain(context: &SwitchContext<'_>) -> bool {
    let scope = &context.options.config.scope;
    let ask = || is_plain_pair(&context.pair.standby, scope);
    match context.read(&[Side::Standby], CHECK_TIMEOUT, retry_broken(ask)).await {
        Ok(is_plain) => is_plain,
        Err(_) => scope.plain_prefixes().next().is_some() && !context.copy().await.kubernetes().await.standby,
    }
}

/// Reports a standby revision that is too low. This fails only a switchover of Kubernetes clusters.
pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let standby = report.require(&seen.standby)?;
    if !seen.kubernetes.standby && !seen.is_plain {
        report.pass("not checked: the standby's etcd holds no Kubernetes data");
        return Ok(());
    }
    let primary = if seen.is_primary_down { None } else { Some(report.require(&seen.primary)?) };
    let Some(revisions) = standby.revisions(primary) else { return Ok(()) };
    let level = if seen.purpose == Purpose::Switchover && !seen.is_plain { Level::Fail } else { Level::Warn };
    let fix = match seen.purpose {
        Purpose::Failover => "restart these clients after the failover",
        _ if seen.is_plain => {
            "raise the standby's revision with `etcd-sync revisions`, or restart these clients after a switch"
        }
        _ => {
            "raise the standby's revision with `etcd-sync revisions`. Until then, a switchover needs --accept \
             revisions, and you must restart these clients after it"
        }
    };
    if !revisions.watches_can_resume() {
        let warning = WarningId::StaleWatches.about(&[&revisions.standby, &revisions.primary]);
        report.raise(level, warning, revisions.line(), fix);
    }
    report.otherwise_pass(revisions.line());
    Ok(())
}
