//! Checks that both API servers store their data below the same prefix.

use common_etcd::{Error, Etcd};
use etcd_sync_core::distribution::Distribution;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::findings::{Checked, Level, Report, WarningId};
use etcd_sync_model::read_error::ReadError;

use super::CopyObservation;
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

pub async fn read(context: &CopyContext<'_>) -> Result<Input, ReadError> {
    let Clients { primary, standby, scope, .. } = context.clients;
    let (prefixes, as_plain_keys, distribution_key) = tokio::join!(
        context.prefixes(),
        context.read(Box::pin(find_kubernetes_as_plain_keys(Sides { primary, standby }, scope))),
        context.read(Box::pin(find_distribution_key(standby, scope)))
    );
    let (prefixes, other_prefixes) = prefixes?.clone();
    Ok(Input {
        prefixes,
        other_prefixes,
        kubernetes_as_plain_keys: as_plain_keys?,
        distribution_key: distribution_key?,
    })
}

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    let input = report.require_or(&seen.prefixes, |report, cause| {
        if cause.why == ReadError::Unreachable(Side::Primary) {
            let evidence = format!("the primary's prefixes are not known: {cause}");
            let fix = "the synchronizer checked them before its first sync. See its log for the result";
            report.expected_in_failover(Level::Warn, WarningId::PrefixesUnknown.about(&[cause]), evidence, fix);
        }
    })?;
    for side in &input.kubernetes_as_plain_keys {
        report.fail(
            format!(
                "the {side}'s etcd holds Kubernetes data, which --all-keys and --plain-prefix / would treat as \
                 plain keys"
            ),
            "use --prefix for Kubernetes, and --plain-prefix for each other program",
        );
    }
    if let Some(key) = &input.distribution_key {
        let evidence = format!("{key} is in scope, but the standby's servers keep their own CAs or addresses there");
        report.fail(evidence, "remove the --plain-prefix that includes this key");
    }
    let others = input.other_prefixes.join(", ");
    for PrefixFact { prefix, .. } in input.prefixes.iter().filter(|fact| fact.primary && !fact.standby) {
        if others.is_empty() {
            report.warn(
                WarningId::NoKubernetesData.about(&[prefix]),
                format!("the standby's etcd holds no Kubernetes data, but the primary's does (below {prefix})"),
                "start the standby's API server first, or check --standby-endpoints",
            );
        } else {
            report.fail(
                format!("the primary stores its Kubernetes data below {prefix}, but the standby below {others}"),
                "the standby's API server would not see the copied objects. Rebuild the standby with the primary's \
                 --etcd-prefix, or check --standby-endpoints",
            );
        }
    }
    let both = Vec::from_iter(input.prefixes.iter().filter(|fact| fact.primary).map(|fact| fact.prefix.as_str()));
    if both.is_empty() {
        report.otherwise_pass("the primary holds no Kubernetes data below the configured prefixes");
    }
    report.otherwise_pass(format!("both clusters store Kubernetes data below {}", both.join(", ")));
    Ok(())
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
