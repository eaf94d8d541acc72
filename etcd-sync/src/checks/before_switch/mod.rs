//! The checks before a switch. All reads run concurrently and have their own timeouts, so a server that does not answer
//! blocks no other check.

mod api_servers;
mod certificates;
mod client_port;
mod clocks;
mod compaction;
mod comparison;
mod conflicts;
mod context;
mod controllers;
mod dns;
mod facts;
mod failover;
mod filtered;
mod headroom;
mod lag;
mod machines;
mod members;
mod old_primary;
mod outage;
mod outside;
mod paused_kinds;
mod promotion_space;
mod readiness;
mod reverse;
mod revisions;
mod role;
mod synchronizer;
#[cfg(test)]
mod tests;
mod users;
mod v2_keys;
mod volumes;
mod workloads;

use anyhow::Result;
use common_runtime::clock::now_ms;
use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::{Finding, Purpose, Warning, WarningId};
use etcd_sync_pair::preflight::reviewed::apply_reviews;
use etcd_sync_pair::situation::Observer;
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, join_all};

use self::context::SwitchContext;
use self::facts::Facts;
use super::options::SwitchOptions;
use super::sources::etcds::Etcds;

pub use self::readiness::{Readiness, ReadinessJson};

/// Lists all checks. Register a new check here.
fn checks<'a>(context: &'a SwitchContext<'_>) -> Vec<LocalBoxFuture<'a, Decide>> {
    vec![
        check_facts(comparison::decide),
        check_facts(synchronizer::decide),
        check_facts(lag::decide),
        check(headroom::gather(context), headroom::decide),
        check(compaction::gather(context), compaction::decide),
        check_facts(role::decide),
        check(failover::gather(context), failover::decide),
        check(reverse::gather(context), reverse::decide),
        check(promotion_space::gather(context), promotion_space::decide),
        check_facts(revisions::decide),
        check_facts(paused_kinds::decide),
        check(members::gather(context), members::decide),
        check(api_servers::gather(context), api_servers::decide),
        check(certificates::gather(context), certificates::decide),
        check(clocks::gather(context), clocks::decide),
        check(machines::gather(context), machines::decide),
        check(volumes::gather(context), volumes::decide),
        check(workloads::gather(context), workloads::decide),
        check(controllers::gather(context), controllers::decide),
        check(old_primary::gather(context), old_primary::decide),
        check(outside::gather(context), outside::decide),
        check(conflicts::gather(context), conflicts::decide),
        check_facts(filtered::decide),
        check(v2_keys::gather(context), v2_keys::decide),
        check(users::gather(context), users::decide),
        check(dns::gather(context), dns::decide),
        check(client_port::gather(context), client_port::decide),
    ]
}

/// A check that has gathered its input, and needs only the shared facts to decide.
type Decide = Box<dyn FnOnce(&Facts) -> Vec<Finding>>;

fn check<'a, T: 'static>(
    gather: impl Future<Output = T> + 'a,
    decide: fn(&Facts, T) -> Vec<Finding>,
) -> LocalBoxFuture<'a, Decide> {
    gather.map(move |input| Box::new(move |facts: &Facts| decide(facts, input)) as Decide).boxed_local()
}

/// A check whose whole input is in [`Facts`].
fn check_facts<'a>(decide: fn(&Facts) -> Vec<Finding>) -> LocalBoxFuture<'a, Decide> {
    Box::pin(async move { Box::new(decide) as Decide })
}

/// Runs all checks, including those before a copy. A server that does not answer becomes a finding.
///
/// # Errors
/// The flags, or the files that they name, cannot be used.
pub async fn before_switch(options: &SwitchOptions<'_>, purpose: Purpose) -> Result<Readiness> {
    let context = SwitchContext::new(options, purpose).await?;
    let ((findings, facts), outage) = tokio::join!(run_checks(&context), Box::pin(outage::gather(&context)));
    let mut readiness = Readiness::new(context, findings, facts);
    readiness.outage = outage?.map(|fact| outage::decide(&readiness, fact));
    Ok(readiness)
}

/// Runs the checks of a failover without waiting for the primary. The result holds only if the primary is down.
///
/// # Errors
/// The flags, or the files that they name, cannot be used.
pub async fn without_primary(options: &SwitchOptions<'_>) -> Result<Readiness> {
    let context = SwitchContext::new(options, Purpose::Failover).await?;
    let etcds = Box::pin(Etcds::read_without_primary(&context.pair)).await;
    let context = context.with_etcds(etcds);
    let (findings, facts) = Box::pin(run_checks(&context)).await;
    Ok(Readiness::new(context, findings, facts))
}

async fn run_checks(context: &SwitchContext<'_>) -> (Vec<Finding>, Facts) {
    let (facts, checks) = tokio::join!(Box::pin(gather_facts(context)), join_all(checks(context)));
    // Take the time after all reads have finished, so that ages are measured from that moment.
    let facts = Facts { now_ms: now_ms(), ..facts };
    let mut findings = context.compatibility().await.findings.clone();
    findings.extend(checks.into_iter().flat_map(|decide| decide(&facts)));
    if context.purpose == Purpose::Failover && facts.primary.is_err() {
        findings.iter_mut().for_each(|finding| finding.is_expected_in_failover |= needs_primary(finding));
    }
    apply_reviews(&mut findings, &context.options.config.reviewed);
    // The sort is stable, so the findings of one check keep their order.
    findings.sort_by_key(|finding| finding.check);
    (findings, facts)
}

/// Whether a warning says only that a server of the primary was not read. The operator of a failover knows why.
fn needs_primary(finding: &Finding) -> bool {
    use WarningId::{AddressNotSet, DiscoveryFailed, MachinesNotChecked, ServerDown, UnreadableMachines};
    finding.warning.as_ref().is_some_and(|Warning { id, subjects }| {
        matches!(id, AddressNotSet | DiscoveryFailed | MachinesNotChecked | ServerDown | UnreadableMachines)
            && subjects.first() == Some(&Side::Primary.to_string())
    })
}

async fn gather_facts(context: &SwitchContext<'_>) -> Facts {
    let SwitchOptions { config, readiness, .. } = context.options;
    let (comparison, compatibility, lag, filtered, is_plain, has_api_server, situation, ()) = tokio::join!(
        context.comparison(),
        context.compatibility(),
        lag::gather(context),
        Box::pin(filtered::gather(context)),
        Box::pin(revisions::is_plain(context)),
        Box::pin(api_servers::gather_lease(context)),
        Observer::situation(&context.pair),
        Box::pin(context.share_contact())
    );
    let etcds = context.etcds().await;
    // After a failed read, use the check `prefix`. It assumes Kubernetes data unless it has read that there is none.
    let has_plain_prefixes = config.scope.plain_prefixes().next().is_some();
    let is_plain = is_plain.unwrap_or(has_plain_prefixes && !compatibility.kubernetes.standby);
    Facts {
        purpose: context.purpose,
        limits: readiness.limits,
        now_ms: now_ms(),
        link: config.link.clone(),
        direction: config.direction,
        situation,
        compared: comparison.compared.clone(),
        standby: etcds.standby.clone(),
        primary: etcds.primary.clone(),
        lag,
        filtered,
        kubernetes: compatibility.kubernetes,
        is_plain,
        has_api_server,
        sites: config.names(),
    }
}
