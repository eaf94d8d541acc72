//! Checks that the members of each etcd cluster hold the same data.

use std::time::Duration;

use common_etcd::Etcd;
use etcd_sync_core::etcd::members::Agreement;
use etcd_sync_core::link::side::Sides;
use etcd_sync_model::findings::members::{REMEDY, describe_agreement};
use etcd_sync_model::findings::{Check, Finding, Purpose, WarningId};
use etcd_sync_pair::preflight::reads::read_fact;

use super::context::SwitchContext;
use super::facts::Facts;

/// The timeout for the members to hash their databases, one after the other.
const MEMBERS_LIMIT: Duration = Duration::from_secs(20);

/// Compares the members' hashes in each cluster. Skips the primary before a failover.
pub async fn gather(context: &SwitchContext<'_>) -> Sides<Agreement> {
    let etcds = context.etcds().await;
    let pair = &context.pair;
    let primary = async {
        match (&etcds.primary, context.purpose) {
            (Ok(_), Purpose::Standalone | Purpose::Switchover | Purpose::Drill) => agreement(&pair.primary).await,
            (Ok(_), Purpose::Failover) => Agreement::NotCompared("not needed for a failover".into()),
            (Err(_), _) => Agreement::NotCompared("it does not answer".into()),
        }
    };
    let standby = async {
        match &etcds.standby {
            Ok(_) => agreement(&pair.standby).await,
            Err(_) => Agreement::NotCompared("it does not answer".into()),
        }
    };
    let (primary, standby) = tokio::join!(primary, standby);
    Sides { primary, standby }
}

/// Reports members with differing data. The synchronizer would copy from only one, and clients would get inconsistent
/// answers.
pub fn decide(facts: &Facts, members: Sides<Agreement>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut good = Vec::new();
    for (side, agreement) in members.each() {
        match agreement {
            Agreement::Disagree { .. } => {
                let evidence = describe_agreement(side, agreement);
                let warning = WarningId::MembersDisagree.about(&[&evidence]);
                findings.push(facts.fail_unless_failover(Check::Members, warning, evidence, REMEDY));
            }
            _ => good.push(describe_agreement(side, agreement)),
        }
    }
    if findings.is_empty() {
        findings.push(Finding::pass(Check::Members, good.join(", ")));
    }
    findings
}

async fn agreement(etcd: &Etcd) -> Agreement {
    read_fact(MEMBERS_LIMIT, etcd.members_agree()).await.unwrap_or_else(|why| Agreement::NotCompared(why.to_string()))
}
