//! Checks what the same settings would lack in the opposite direction, after a switch and a rejoin.

use bytes::Bytes;
use common_etcd::Error;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::findings::{Checked, Observed, Purpose, Report, WarningId};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::preflight::sources::api_servers::{AccessSettings, ApiClients};
use etcd_sync_pair::read::read_within;

use super::SwitchObservation;
use super::context::SwitchContext;
use crate::checks::options::CHECK_TIMEOUT;
use crate::kubernetes::rights;

/// The primary's fitness for the role of the standby.
pub struct ReverseFact {
    /// Whether its etcd user may write the synchronized keys and the link's record.
    pub may_write: Observed<bool>,
    /// `None` unless both API servers are configured.
    pub api_rights: Observed<Option<ApiRights>>,
    /// A domain is set, but not the addresses that it has at the primary's site.
    pub lacks_dns_addresses: bool,
}

pub struct ApiRights {
    /// The rights that only the user of the standby's API server has.
    pub missing: Vec<&'static str>,
    /// The setting that selects the user of the primary's API server.
    pub user: &'static str,
}

pub async fn read(context: &SwitchContext<'_>) -> Result<ReverseFact, ReadError> {
    let options = context.options;
    if !options.config.follow_roles || !matches!(context.purpose, Purpose::Standalone | Purpose::Drill) {
        return Err(ReadError::Skipped("only needed to rehearse both directions"));
    }
    context.copy().await.reach(Side::Primary)?;
    let (may_write, api_rights) = tokio::join!(may_write(context), compare_rights(&context.clusters));
    let lacks_dns_addresses = options.dns.is_some() && options.primary_addresses().is_empty();
    Ok(ReverseFact { may_write: may_write.into(), api_rights: api_rights.into(), lacks_dns_addresses })
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let fact = report.require(&seen.reverse)?;
    let warn = |report: &mut Report, id: WarningId, problem: &str, fix: &str| {
        report.warn(id.about(&[]), format!("in the opposite direction, {problem}"), fix);
    };
    if let Ok(false) = report.require(&fact.may_write) {
        let problem = "nothing could be copied, because the primary's etcd user may not write";
        let fix = "on the primary, give that user the role etcd-sync-writer (docs/security.md)";
        warn(report, WarningId::MissingEtcdRights, problem, fix);
    }
    if fact.lacks_dns_addresses {
        let problem = "a failover would not switch the domain, because its addresses at the primary's site are not set";
        warn(report, WarningId::AddressNotSet, problem, "set dns-from to them");
    }
    let rights = report.require(&fact.api_rights)?;
    if let Some(ApiRights { missing, user }) = rights.as_ref().filter(|rights| !rights.missing.is_empty()) {
        let missing = missing.join(", ");
        let problem = format!("drills and switches would lack these rights at the primary's API server: {missing}");
        let fix = format!("on the primary, grant them to the account of {user} (docs/prepare.md)");
        warn(report, WarningId::MissingApiRights, &problem, &fix);
    }
    let signers = report.require(&seen.copy.signers)?;
    if signers.as_ref().is_some_and(|signers| !signers.standby.keys.is_subset(&signers.primary.keys)) {
        let problem =
            "service account tokens would get 401, because the primary lacks one of the standby's signing keys";
        let fix = "add the standby's sa.pub to the primary's API servers with one more --service-account-key-file";
        warn(report, WarningId::MissingSigningKey, problem, fix);
    }
    let unchecked =
        [rights.is_none().then_some("the rights at the API servers"), signers.is_none().then_some("the signing keys")];
    let unchecked = Vec::from_iter(unchecked.into_iter().flatten()).join(", ");
    if seen.kubernetes.primary && !unchecked.is_empty() {
        report.otherwise_pass(format!("not checked for the opposite direction: {unchecked}"));
    }
    report.otherwise_pass("the settings and rights also suffice for the opposite direction");
    Ok(())
}

/// Sends a transaction whose condition never holds. etcd checks the permissions for its operations all the same.
async fn may_write(context: &SwitchContext<'_>) -> Result<bool, ReadError> {
    let keys = &context.pair.keys;
    let starts = context.options.config.scope.ranges().iter().map(|range| range.start.clone());
    let probed: Vec<Bytes> = starts.chain([keys.role.clone(), keys.checkpoint.clone()]).collect();
    let txn = Txn {
        compares: vec![Compare::ModRevision { key: keys.role.clone(), revision: -1 }],
        success: probed.into_iter().map(|key| Op::Delete { key }).collect(),
        failure: Vec::new(),
    };
    let probe = async {
        match context.pair.primary.txn(txn).await {
            Ok(_) => Ok(true),
            Err(error) if matches!(error.error(), Error::PermissionDenied { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    };
    read_within(CHECK_TIMEOUT, probe).await
}

async fn compare_rights(clusters: &ApiClients) -> Result<Option<ApiRights>, ReadError> {
    let Sides { primary: Ok(Some(primary)), standby: Ok(Some(standby)) } = clusters else { return Ok(None) };
    let read = async { tokio::try_join!(rights::granted(primary), rights::granted(standby)) };
    let (on_primary, mut missing) = read_within(CHECK_TIMEOUT, read).await?;
    missing.retain(|right| !on_primary.contains(right));
    Ok(Some(ApiRights { missing, user: AccessSettings::of(primary.access()).token }))
}
