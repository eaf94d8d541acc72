//! Checks that the members of each etcd cluster hold the same data.

use std::time::Duration;

use etcd_sync_core::etcd::members::Agreement;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::findings::members::{REMEDY, describe_agreement};
use etcd_sync_model::findings::{Checked, Observed, Report, WarningId};

use super::SwitchObservation;
use super::context::SwitchContext;

/// The timeout for the members to hash their databases, one after the other.
const MEMBERS_LIMIT: Duration = Duration::from_secs(20);

/// Compares the members' hashes in each cluster. Skips the primary before a failover.
pub async fn read(context: &SwitchContext<'_>) -> Sides<Observed<Agreement>> {
    let read = async |side: Side| match context.skip_in_failover() {
        Err(why) if side == Side::Primary => Ok(Agreement::NotCompared(why.to_string())),
        _ => context.read(&[side], MEMBERS_LIMIT, context.pair.etcd(side).members_agree()).await,
    };
    let (primary, standby) = tokio::join!(read(Side::Primary), read(Side::Standby));
    Sides { primary, standby }.map(Observed::from)
}

/// Reports members with differing data. The synchronizer would copy from only one, and clients would get inconsistent
/// answers.
pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let mut described = Vec::new();
    for (side, agreement) in seen.agreements.each() {
        let Ok(agreement) = report.require(agreement) else { continue };
        let evidence = describe_agreement(side, agreement);
        if matches!(agreement, Agreement::Disagree { .. }) {
            report.fail_unless_failover(WarningId::MembersDisagree.about(&[&evidence]), &evidence, REMEDY);
        }
        described.push(evidence);
    }
    report.otherwise_pass(described.join(", "));
    Ok(())
}
