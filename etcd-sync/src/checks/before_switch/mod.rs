//! The observation, and the list of all checks. Reads run concurrently and have their own timeouts, so a server that
//! does not answer blocks no other check. Only a few large reads wait until the comparison has ended.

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
mod wording;
mod workloads;

use anyhow::Result;
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_core::etcd::accounts::Accounts;
use etcd_sync_core::etcd::members::Agreement;
use etcd_sync_core::link::side::{Direction, Side, Sides};
use etcd_sync_core::link::site_names::SiteNames;
use etcd_sync_model::compare::conflicts::ServedVersions;
use etcd_sync_model::findings::filtered::FilteredFact;
use etcd_sync_model::findings::{Check, Checked, Finding, Observed, Purpose, Report, Unreadable, Warning, WarningId};
use etcd_sync_model::situation::Situation;
use etcd_sync_pair::cluster::space::SpaceEstimate;
use etcd_sync_pair::guards::GuardError;
use etcd_sync_pair::preflight::{Clients, CopyObservation, apply_reviews, copy, observe_before_copy};

use self::Stage::{BeforeCopy, BeforeSwitch};
use self::context::SwitchContext;
use super::flags::Limits;
use super::options::SwitchOptions;
use super::sources::comparison::ComparisonOutcome;
use super::sources::connections::{CertificateFact, Inspection, inspect_all};
use super::sources::etcds::{Etcds, PrimaryFact, StandbyFact};

pub use self::readiness::Readiness;

/// All checks. Those with the same name are reported together, in this order.
const CHECKS: &[(Check, Stage)] = &[
    (Check::Encryption, BeforeCopy(copy::encryption::check)),
    (Check::Prefix, BeforeCopy(copy::prefix::check)),
    (Check::Prefix, BeforeCopy(copy::links::check)),
    (Check::Rules, BeforeCopy(copy::rules::check)),
    (Check::Rules, BeforeCopy(copy::cluster_api::check)),
    (Check::Rules, BeforeCopy(copy::plugins::check)),
    (Check::Rules, BeforeCopy(copy::ignore_lists::check)),
    (Check::Rules, BeforeCopy(copy::installers::check)),
    (Check::ApiVersions, BeforeCopy(copy::api_versions::check)),
    (Check::Networks, BeforeCopy(copy::networks::check)),
    (Check::Tokens, BeforeCopy(copy::tokens::check)),
    (Check::EtcdVersions, BeforeCopy(copy::etcd_versions::check)),
    (Check::Quota, BeforeCopy(copy::quota::check)),
    (Check::Alarms, BeforeCopy(copy::alarms::check_primary)),
    (Check::Alarms, BeforeCopy(copy::alarms::check_standby)),
    (Check::Comparison, BeforeSwitch(comparison::check)),
    (Check::Synchronizer, BeforeSwitch(synchronizer::check)),
    (Check::Lag, BeforeSwitch(lag::check)),
    (Check::Headroom, BeforeSwitch(headroom::check)),
    (Check::Role, BeforeSwitch(role::check)),
    (Check::Failover, BeforeSwitch(failover::check)),
    (Check::Reverse, BeforeSwitch(reverse::check)),
    (Check::Encryption, BeforeSwitch(paused_kinds::check_withheld)),
    (Check::Filtered, BeforeSwitch(filtered::check)),
    (Check::Filtered, BeforeSwitch(v2_keys::check)),
    (Check::Conflicts, BeforeSwitch(conflicts::check)),
    (Check::ApiVersions, BeforeSwitch(paused_kinds::check_others)),
    (Check::Quota, BeforeSwitch(compaction::check)),
    (Check::Quota, BeforeSwitch(promotion_space::check)),
    (Check::Revisions, BeforeSwitch(revisions::check)),
    (Check::Members, BeforeSwitch(members::check)),
    (Check::Users, BeforeSwitch(users::check)),
    (Check::ApiServers, BeforeSwitch(api_servers::check)),
    (Check::Certificates, BeforeSwitch(certificates::check)),
    (Check::Clocks, BeforeSwitch(clocks::check)),
    (Check::Machines, BeforeSwitch(machines::check)),
    (Check::Volumes, BeforeSwitch(volumes::check)),
    (Check::Workloads, BeforeSwitch(workloads::check)),
    (Check::Outside, BeforeSwitch(controllers::check)),
    (Check::Outside, BeforeSwitch(old_primary::check)),
    (Check::Outside, BeforeSwitch(outside::check)),
    (Check::Dns, BeforeSwitch(dns::check)),
    (Check::ClientPort, BeforeSwitch(client_port::check)),
];

/// The function of a check. One that runs before a copy also runs before a switch.
#[derive(Clone, Copy)]
enum Stage {
    BeforeCopy(fn(&CopyObservation, &mut Report) -> Checked),
    BeforeSwitch(fn(&SwitchObservation, &mut Report) -> Checked),
}

etcd_sync_pair::observation! {
    /// Everything that the checks know. The result of a read that can fail is [`Observed`].
    pub struct SwitchObservation(context: SwitchContext<'_>) {
        purpose: Purpose = context.purpose,
        limits: Limits = context.options.readiness.limits,
        link: String = context.options.config.link.clone(),
        /// The direction of the link, relative to the flags.
        direction: Direction = context.options.config.direction,
        sites: SiteNames = context.options.config.names(),
        /// The time at which the last read finished.
        now_ms: UnixMs = UnixMs::ZERO,
        /// The overall state of the pair, which selects the remedy of some findings.
        situation: Situation = context.etcds().await.situation,
        is_primary_down: bool = context.etcds().await.primary.is_err(),
        /// The synchronizer's last contact with the primary.
        contact_ms: Option<UnixMs> = context.etcds().await.standby.as_ref().ok().and_then(StandbyFact::contact_ms),
        /// Whether each etcd may hold Kubernetes data.
        kubernetes: Sides<bool> = context.copy().await.kubernetes().await,
        /// The scope has plain prefixes, and the standby is known to hold no Kubernetes data.
        is_plain: bool = revisions::is_plain(context).await,
        copy: CopyObservation = CopyObservation::read(context.copy().await).await,
        // The check `role` reports a cluster that does not answer.
        primary: Observed<PrimaryFact> = context.etcds().await.primary.clone().map_err(Unreadable::reported),
        standby: Observed<StandbyFact> = context.etcds().await.standby.clone().map_err(Unreadable::reported),
        comparison: ComparisonOutcome = context.compare().await,
        /// `None` unless both clusters answer, and the link is streaming.
        lag: Option<lag::LagFact> = lag::read(context).await,
        history: Observed<headroom::HistoryFact> = headroom::read(context).await,
        failover: Observed<failover::FailoverFact> = failover::read(context).await,
        reverse: Observed<reverse::ReverseFact> = reverse::read(context).await,
        filtered: Observed<FilteredFact> = filtered::read(context).await,
        has_v2_keys: Observed<bool> = v2_keys::read(context).await,
        uncompacted: Observed<Option<compaction::Uncompacted>> = compaction::read(context).await,
        promotion_space: Observed<Option<SpaceEstimate>> = promotion_space::read(context).await,
        agreements: Sides<Observed<Agreement>> = members::read(context).await,
        accounts: Observed<Sides<Accounts>> = users::read(context).await,
        api_servers: Sides<api_servers::ApiServerFact> = api_servers::read(context).await,
        /// Whether an API server renews its lease in the standby's etcd.
        has_api_server: Observed<bool> = api_servers::read_lease(context).await,
        certificates: Vec<CertificateFact> = certificates::read_files(context),
        connections: Inspection = inspect_all(context.options.config, &context.clusters, context.pair).await,
        machines: Sides<Observed<machines::MachinesFact>> = machines::read(context).await,
        volumes: volumes::VolumesFact = volumes::read(context).await,
        workloads: Observed<workloads::WorkloadsFact> = workloads::read(context).await,
        controllers: Observed<controllers::ControllersFact> = controllers::read(context).await,
        /// The reason why the primary cannot get its guards.
        guard_error: Observed<Option<GuardError>> = old_primary::read(context).await,
        outside: Observed<outside::OutsideFact> = outside::read(context).await,
        dns: Observed<Option<dns::DnsFact>> = dns::read(context).await,
    }
}

/// The result of the preflight before a copy.
pub struct CopyReport {
    pub findings: Vec<Finding>,
    /// The versions that the standby's API server serves, if it answered.
    pub served: Option<ServedVersions>,
}

/// Runs the checks before a copy. Fails if an etcd cluster cannot be read.
pub async fn before_copy(clients: Clients<'_>, allow_unproved: bool) -> Result<CopyReport, common_etcd::Error> {
    let seen = observe_before_copy(clients, allow_unproved).await?;
    let findings = check_copy(&seen);
    Ok(CopyReport { findings, served: seen.standby_api.into_result().ok().flatten().map(|api| api.served) })
}

pub fn check_copy(seen: &CopyObservation) -> Vec<Finding> {
    let run = |&(check, stage): &(Check, Stage)| match stage {
        BeforeCopy(decide) => Report::run(check, false, |report| decide(seen, report)),
        BeforeSwitch(_) => Vec::new(),
    };
    CHECKS.iter().flat_map(run).collect()
}

/// Runs all checks. A server that does not answer becomes a finding.
///
/// # Errors
/// The flags, or the files that they name, cannot be used.
pub async fn before_switch(options: &SwitchOptions<'_>, purpose: Purpose) -> Result<Readiness> {
    let pair = options.pair()?;
    let context = SwitchContext::new(options, &pair, purpose, None).await;
    let (mut readiness, outage) = tokio::join!(run_checks(&context), Box::pin(outage::read(&context)));
    readiness.outage = outage.map(|fact| outage::decide(&readiness, fact));
    Ok(readiness)
}

/// Runs the checks of a failover without waiting for the primary. The result holds only if the primary is down.
///
/// # Errors
/// The flags, or the files that they name, cannot be used.
pub async fn without_primary(options: &SwitchOptions<'_>) -> Result<Readiness> {
    let pair = options.pair()?;
    let etcds = Box::pin(Etcds::read_without_primary(&pair)).await;
    Ok(run_checks(&SwitchContext::new(options, &pair, Purpose::Failover, Some(etcds)).await).await)
}

async fn run_checks(context: &SwitchContext<'_>) -> Readiness {
    let (mut seen, ()) = tokio::join!(Box::pin(SwitchObservation::read(context)), Box::pin(context.share_contact()));
    seen.now_ms = now_ms();
    let mut findings = check_all(&seen);
    apply_reviews(&mut findings, &context.options.config.reviewed);
    // The sort is stable, so the findings of one check keep their order.
    findings.sort_by_key(|finding| finding.check);
    Readiness::new(seen, findings)
}

fn check_all(seen: &SwitchObservation) -> Vec<Finding> {
    let mut findings = Vec::from_iter(CHECKS.iter().flat_map(|&(check, stage)| run_check(seen, check, stage)));
    // Several checks of one name may lack a fact for the same reason.
    findings.dedup();
    if seen.purpose == Purpose::Failover && seen.is_primary_down {
        findings.iter_mut().for_each(|finding| finding.is_expected_in_failover |= needs_primary(finding));
    }
    findings
}

fn run_check(seen: &SwitchObservation, check: Check, stage: Stage) -> Vec<Finding> {
    Report::run(check, seen.purpose == Purpose::Failover, |report| match stage {
        BeforeCopy(decide) => decide(&seen.copy, report),
        BeforeSwitch(decide) => decide(seen, report),
    })
}

/// Whether a warning says only that a server of the primary was not read. The operator of a failover knows why.
fn needs_primary(finding: &Finding) -> bool {
    use WarningId::{AddressNotSet, DiscoveryFailed, MachinesNotChecked, ServerDown, UnreadableMachines};
    finding.warning.as_ref().is_some_and(|Warning { id, subjects }| {
        matches!(id, AddressNotSet | DiscoveryFailed | MachinesNotChecked | ServerDown | UnreadableMachines)
            && subjects.first() == Some(&Side::Primary.to_string())
    })
}
