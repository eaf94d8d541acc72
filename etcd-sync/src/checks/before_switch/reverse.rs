//! Checks what the same settings would lack in the opposite direction, after a switch and a rejoin.

use bytes::Bytes;
use common_etcd::Error;
use common_kube::Cluster;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::side::Sides;
use etcd_sync_model::findings::{Check, Finding, Purpose, WarningId};
use etcd_sync_pair::preflight::reads::read_fact;
use etcd_sync_pair::preflight::sources::api_servers::AccessSettings;
use etcd_sync_pair::preflight::sources::signer;

use super::context::SwitchContext;
use super::facts::Facts;
use crate::checks::options::CHECK_TIMEOUT;
use crate::kubernetes::rights;

/// The primary's fitness for the role of the standby. `None` means that the clusters gave no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReverseFact {
    /// Whether its etcd user may write the synchronized keys and the link's record.
    may_write: Option<bool>,
    api_rights: Option<ApiRights>,
    /// Whether its API servers have the standby's signing keys.
    has_signing_keys: Option<bool>,
    /// A domain is set, but not the addresses that it has at the primary's site.
    lacks_dns_addresses: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct ApiRights {
    /// The rights that only the user of the standby's API server has.
    missing: Vec<&'static str>,
    /// The setting that selects the user of the primary's API server.
    user: &'static str,
}

/// Returns `None` during a switch, and if these settings serve only one direction.
pub async fn gather(context: &SwitchContext<'_>) -> Option<ReverseFact> {
    let options = context.options;
    let is_rehearsal = matches!(context.purpose, Purpose::Standalone | Purpose::Drill);
    if !options.config.follow_roles || !is_rehearsal || context.etcds().await.primary.is_err() {
        return None;
    }
    let clusters = match &context.clusters {
        Sides { primary: Ok(Some(primary)), standby: Ok(Some(standby)) } => Some(Sides { primary, standby }),
        _ => None,
    };
    let api_rights = async { compare_rights(clusters?).await };
    let has_signing_keys = async { has_signing_keys(clusters?).await };
    let (may_write, api_rights, has_signing_keys) = tokio::join!(may_write(context), api_rights, has_signing_keys);
    let lacks_dns_addresses = options.dns.is_some() && options.primary_addresses().is_empty();
    Some(ReverseFact { may_write, api_rights, has_signing_keys, lacks_dns_addresses })
}

pub fn decide(facts: &Facts, fact: Option<ReverseFact>) -> Vec<Finding> {
    let Some(fact) = fact else { return Vec::new() };
    let mut findings = warnings(&fact);
    if findings.is_empty() {
        findings.push(summarize(&fact, facts.kubernetes.primary));
    }
    findings
}

fn warnings(fact: &ReverseFact) -> Vec<Finding> {
    let warn = |id: WarningId, problem: &str, fix: &str| {
        Finding::warn(Check::Reverse, id.about(&[]), format!("in the opposite direction, {problem}"), fix)
    };
    let mut findings = Vec::new();
    if fact.may_write == Some(false) {
        findings.push(warn(
            WarningId::MissingEtcdRights,
            "nothing could be copied, because the primary's etcd user may not write",
            "on the primary, give that user the role etcd-sync-writer (docs/security.md)",
        ));
    }
    if let Some(ApiRights { missing, user }) = fact.api_rights.as_ref().filter(|rights| !rights.missing.is_empty()) {
        findings.push(warn(
            WarningId::MissingApiRights,
            &format!("drills and switches would lack these rights at the primary's API server: {}", missing.join(", ")),
            &format!("on the primary, grant them to the account of {user} (docs/prepare.md)"),
        ));
    }
    if fact.has_signing_keys == Some(false) {
        findings.push(warn(
            WarningId::MissingSigningKey,
            "service account tokens would get 401, because the primary lacks one of the standby's signing keys",
            "add the standby's sa.pub to the primary's API servers with one more --service-account-key-file",
        ));
    }
    if fact.lacks_dns_addresses {
        findings.push(warn(
            WarningId::AddressNotSet,
            "a failover would not switch the domain, because its addresses at the primary's site are not set",
            "set dns-from to them",
        ));
    }
    findings
}

/// The finding if nothing is known to be missing. Other checks report a server that gives no answer.
fn summarize(fact: &ReverseFact, has_kubernetes: bool) -> Finding {
    let subjects = [
        (fact.may_write.is_none(), "the rights in etcd"),
        (has_kubernetes && fact.api_rights.is_none(), "the rights at the API servers"),
        (has_kubernetes && fact.has_signing_keys.is_none(), "the signing keys"),
    ];
    let unchecked: Vec<&str> = subjects.iter().filter(|(is_unknown, _)| *is_unknown).map(|(_, name)| *name).collect();
    if unchecked.is_empty() {
        return Finding::pass(Check::Reverse, "the settings and rights also suffice for the opposite direction");
    }
    Finding::pass(Check::Reverse, format!("not checked for the opposite direction: {}", unchecked.join(", ")))
}

/// Sends a transaction whose condition never holds. etcd checks the permissions for its operations all the same.
async fn may_write(context: &SwitchContext<'_>) -> Option<bool> {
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
            Err(error) => Err(anyhow::Error::from(error)),
        }
    };
    read_fact(CHECK_TIMEOUT, probe).await.ok()
}

async fn compare_rights(clusters: Sides<&Cluster>) -> Option<ApiRights> {
    let read = async { tokio::try_join!(rights::granted(clusters.primary), rights::granted(clusters.standby)) };
    let (on_primary, mut missing) = read_fact(CHECK_TIMEOUT, read).await.ok()?;
    missing.retain(|right| !on_primary.contains(right));
    Some(ApiRights { missing, user: AccessSettings::of(clusters.primary.access()).token })
}

async fn has_signing_keys(clusters: Sides<&Cluster>) -> Option<bool> {
    let (primary, standby) = tokio::join!(signer::read(clusters.primary), signer::read(clusters.standby));
    Some(standby?.keys.is_subset(&primary?.keys))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complete() -> ReverseFact {
        let api_rights = Some(ApiRights { missing: Vec::new(), user: "--primary-api-token-file" });
        ReverseFact { may_write: Some(true), api_rights, has_signing_keys: Some(true), lacks_dns_addresses: false }
    }

    #[test]
    fn each_lack_has_one_warning() {
        assert_eq!(warnings(&complete()), []);
        let missing = vec!["list all resources", "run commands in pods"];
        let api_rights = Some(ApiRights { missing, user: "--primary-api-token-file" });
        for (fact, expected) in [
            (ReverseFact { may_write: Some(false), ..complete() }, "etcd-sync-writer"),
            (ReverseFact { api_rights, ..complete() }, "list all resources, run commands in pods"),
            (ReverseFact { has_signing_keys: Some(false), ..complete() }, "sa.pub"),
            (ReverseFact { lacks_dns_addresses: true, ..complete() }, "dns-from"),
        ] {
            let found = warnings(&fact);
            assert!(found.len() == 1 && found[0].text().contains(expected), "{found:?}");
        }
    }

    #[test]
    fn pass_claims_only_what_was_checked() {
        let fact = ReverseFact { api_rights: None, has_signing_keys: None, ..complete() };
        assert!(summarize(&fact, true).evidence.starts_with("not checked"));
        assert!(summarize(&fact, false).evidence.contains("also suffice"));
    }
}
