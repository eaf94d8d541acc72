//! Checks that both API servers store their data below the same prefix.

use common_etcd::{Error, Etcd};
use etcd_sync_core::distribution::Distribution;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::findings::{Check, Finding, WarningId};

use super::context::CopyContext;
use crate::cluster::distribution;
use crate::cluster::prefixes::{holds_usual_kubernetes, other_prefixes};
use crate::preflight::options::Clients;
use crate::preflight::sources::prefixes::PrefixFact;

/// The keys to read below each of a distribution's own prefixes. A cluster has one.
const OWN_KEYS_MAX: i64 = 10;

#[derive(Clone, Debug, Default)]
pub struct Input {
    pub prefixes: Vec<PrefixFact>,
    /// Prefixes outside the scope below which the standby holds Kubernetes objects.
    pub other_prefixes: Vec<String>,
    /// The clusters that hold Kubernetes data, although all keys are synchronized as plain keys.
    pub kubernetes_as_plain_keys: Vec<Side>,
    /// A key in scope that belongs to the standby's distribution.
    pub distribution_key: Option<String>,
}

pub async fn gather(context: &CopyContext<'_>) -> Input {
    let Clients { primary, standby, scope, .. } = context.clients;
    let plain_key_scan =
        context.read(Check::Prefix, Box::pin(find_kubernetes_as_plain_keys(Sides { primary, standby }, scope)));
    let own_key_scan = context.read(Check::Prefix, Box::pin(find_distribution_key(standby, scope)));
    let ((prefixes, others), kubernetes_as_plain_keys, distribution_key) =
        tokio::join!(context.prefixes(), plain_key_scan, own_key_scan);
    Input { prefixes: prefixes.clone(), other_prefixes: others.clone(), kubernetes_as_plain_keys, distribution_key }
}

pub fn decide(input: &Input) -> Vec<Finding> {
    let mut findings = Vec::new();
    for side in &input.kubernetes_as_plain_keys {
        findings.push(Finding::fail(
            Check::Prefix,
            format!(
                "the {side}'s etcd holds Kubernetes data, which --all-keys and --plain-prefix / would treat as \
                 plain keys"
            ),
            "use --prefix for Kubernetes, and --plain-prefix for each other program",
        ));
    }
    if let Some(key) = &input.distribution_key {
        findings.push(Finding::fail(
            Check::Prefix,
            format!("{key} is in scope, but the standby's servers keep their own CAs or addresses there"),
            "remove the --plain-prefix that includes this key",
        ));
    }
    for fact in input.prefixes.iter().filter(|fact| fact.primary && !fact.standby) {
        let prefix = &fact.prefix;
        findings.push(if input.other_prefixes.is_empty() {
            Finding::warn(
                Check::Prefix,
                WarningId::NoKubernetesData.about(&[&prefix]),
                format!("the standby's etcd holds no Kubernetes data, but the primary's does (below {prefix})"),
                "start the standby's API server first, or check --standby-endpoints",
            )
        } else {
            Finding::fail(
                Check::Prefix,
                format!(
                    "the primary stores its Kubernetes data below {prefix}, but the standby below {}",
                    input.other_prefixes.join(", ")
                ),
                "the standby's API server would not see the copied objects. Rebuild the standby with the primary's \
                 --etcd-prefix, or check --standby-endpoints",
            )
        });
    }
    if findings.is_empty() {
        let both = input.prefixes.iter().filter(|fact| fact.primary).map(|fact| fact.prefix.as_str());
        let both: Vec<&str> = both.collect();
        findings.push(Finding::pass(
            Check::Prefix,
            if both.is_empty() {
                "the primary holds no Kubernetes data below the configured prefixes".to_owned()
            } else {
                format!("both clusters store Kubernetes data below {}", both.join(", "))
            },
        ));
    }
    findings
}

pub fn without_primary(reason: &str) -> Finding {
    let evidence = format!("the primary's prefixes are not known: the primary does not answer ({reason})");
    let fix = "the synchronizer checked them before its first sync. See its log for the result";
    Finding::warn(Check::Prefix, WarningId::PrefixesUnknown.about(&[&reason]), evidence, fix)
}

/// The sides that hold Kubernetes data, if the scope would treat that as plain keys.
async fn find_kubernetes_as_plain_keys(sides: Sides<&Etcd>, scope: &Scope) -> Result<Vec<Side>, Error> {
    if !scope.is_wide() {
        return Ok(Vec::new());
    }
    let (primary, standby) = tokio::try_join!(has_kubernetes(sides.primary), has_kubernetes(sides.standby))?;
    Ok([primary.then_some(Side::Primary), standby.then_some(Side::Standby)].into_iter().flatten().collect())
}

/// Finds a key in scope that the standby's distribution keeps for itself.
async fn find_distribution_key(standby: &Etcd, scope: &Scope) -> Result<Option<String>, Error> {
    let overlaps_scope = |distribution: Distribution| {
        distribution.own_ranges().any(|own| own.without(scope.ranges()) != std::slice::from_ref(&own))
    };
    if !Distribution::ALL.into_iter().any(overlaps_scope) {
        return Ok(None);
    }
    for range in distribution::recognize(standby, scope).await?.own_ranges() {
        let page = standby.read(ReadRange { range, limit: OWN_KEYS_MAX, keys_only: true, revision: 0 }).await?;
        if let Some(kv) = page.kvs.iter().find(|kv| scope.in_scope(&kv.key)) {
            return Ok(Some(printable(&kv.key)));
        }
    }
    Ok(None)
}

async fn has_kubernetes(etcd: &Etcd) -> Result<bool, Error> {
    Ok(holds_usual_kubernetes(etcd).await? || !other_prefixes(etcd, &[]).await?.is_empty())
}
