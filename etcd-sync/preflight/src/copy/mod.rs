//! The checks before a copy, which test whether the two clusters are compatible. They also run before a switch.

mod alarms;
mod api_versions;
mod cluster_api;
mod context;
mod encryption;
mod etcd_versions;
mod installers;
mod links;
mod networks;
mod plugins;
mod prefix;
mod probe;
mod quota;
mod rules;
#[cfg(test)]
mod tests;
mod tokens;

use std::time::Duration;

use common_etcd::Error;
use etcd_sync_compare::conflicts::ServedVersions;
use etcd_sync_core::link::side::Sides;
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_planner::preflight::{Check, Finding, Level, WarningId};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};

use self::context::CopyContext;
use crate::options::{Clients, Purpose, SwitchOptions};
use crate::reads::{ReadFailure, Unfinished, report_unfinished};
use crate::sources::etcds::Etcds;
use crate::sources::samples::Sample;

pub use self::links::overlap_failure;
pub use self::probe::Prober;

/// Runs all checks concurrently. Register a new check here.
async fn run_checks(context: &CopyContext<'_>) -> Vec<Finding> {
    let checks = [
        check(encryption::gather(context), encryption::decide),
        check(prefix::gather(context), prefix::decide),
        check(links::gather(context), links::decide),
        check(rules::gather(context), rules::decide),
        check(cluster_api::gather(context), cluster_api::decide),
        check(plugins::gather(context), plugins::decide),
        check(installers::gather(context), installers::decide),
        check(api_versions::gather(context), api_versions::decide),
        check(networks::gather(context), networks::decide),
        check(tokens::gather(context), tokens::decide),
        check(context.members(), etcd_versions::decide),
        check(quota::gather(context), quota::decide),
        check(context.members(), alarms::decide),
    ];
    join_all(checks).await.concat()
}

fn check<'a, T: 'a>(
    gather: impl Future<Output = T> + Send + 'a,
    decide: fn(&T) -> Vec<Finding>,
) -> BoxFuture<'a, Vec<Finding>> {
    gather.map(move |input| decide(&input)).boxed()
}

/// The result of the preflight before a copy.
pub struct CopyReport {
    pub findings: Vec<Finding>,
    /// The versions that the standby's API server serves, if it answered.
    pub served: Option<ServedVersions>,
    encryption: encryption::Input,
}

impl CopyReport {
    /// Whether the checks ran for a first sync.
    pub fn is_for_first_sync(&self) -> bool {
        self.encryption.is_first_sync
    }
}

/// Checks both clusters, without an overall timeout. Fails if an etcd cluster cannot be read, but not if a single
/// member or an API server is unreachable.
pub async fn before_copy(clients: Clients<'_>, allow_unproved_encryption: bool) -> Result<CopyReport, Error> {
    let context = CopyContext::new(clients, allow_unproved_encryption, true, Duration::MAX);
    let report = CopyReport {
        findings: run_checks(&context).await,
        served: context.served().await,
        encryption: encryption::gather(&context).await,
    };
    context.reads.failures().first_error.map_or(Ok(report), Err)
}

/// The result of these checks before a switch, with the data that the other checks reuse.
pub struct Compatibility {
    pub findings: Vec<Finding>,
    /// Whether each etcd holds Kubernetes data. True if that is unknown.
    pub kubernetes: Sides<bool>,
    /// At least one value of each synchronized resource on the primary.
    pub samples: Result<Vec<Sample>, String>,
    pub served: Option<ServedVersions>,
}

/// Like [`before_copy`], but a failed or slow read affects only the checks that need it, and the primary may be down.
pub async fn compatibility(options: &SwitchOptions<'_>, pair: &Pair, etcds: &Etcds, purpose: Purpose) -> Compatibility {
    let is_first_sync = match &etcds.standby {
        Ok(standby) => matches!(standby.checkpoint, Ok(None)),
        Err(reason) => return without_standby(&reason.to_string(), purpose),
    };
    let clients = Clients::new(options.config, pair, options.encryption, is_first_sync);
    let allow_unproved = options.readiness.allow_unproved_encryption;
    let has_primary = etcds.primary.is_ok();
    let context = CopyContext::new(clients, allow_unproved, has_primary, options.check_timeout());
    let mut findings = run_checks(&context).await;

    let (prefixes, _) = context.prefixes().await;
    let is_unknown = prefixes.len() < clients.scope.kubernetes_prefixes().count();
    let kubernetes = Sides {
        primary: is_unknown || !has_primary || prefixes.iter().any(|prefix| prefix.primary),
        standby: is_unknown || prefixes.iter().any(|prefix| prefix.standby),
    };
    let samples = context.samples().await.primary.clone();
    let served = context.served().await;
    let lacks_status = context.members().await.standby.is_empty() && !pair.standby.denies_status();

    let mut unfinished = context.reads.failures().unfinished;
    if lacks_status {
        let cause = ReadFailure::Failed("the request for each member's status timed out or failed".to_owned());
        unfinished.push(Unfinished { check: Check::Alarms, cause });
    }
    report_unfinished(&mut findings, &unfinished, purpose == Purpose::Failover);
    if let Err(reason) = &etcds.primary {
        findings.retain(|finding| finding.check != Check::Prefix);
        findings.push(Finding {
            is_expected_in_failover: purpose == Purpose::Failover,
            ..prefix::without_primary(&reason.to_string())
        });
    }
    let samples = match unfinished.iter().find(|unfinished| unfinished.check == Check::Encryption) {
        Some(unfinished) => Err(format!("the search for resources {}", unfinished.cause)),
        None if !has_primary => Err("the primary does not answer".to_owned()),
        None => Ok(samples),
    };
    Compatibility { findings, kubernetes, samples, served }
}

fn without_standby(reason: &str, purpose: Purpose) -> Compatibility {
    let level = if purpose == Purpose::Failover { Level::Warn } else { Level::Fail };
    let findings = [Check::Encryption, Check::Quota, Check::Alarms].map(|check| {
        let fix = "check that both etcd clusters answer, then run the command again";
        let warning = WarningId::Unfinished.about(&[&check.name(), &reason]);
        Finding::warn(check, warning, format!("the {} check could not run ({reason})", check.name()), fix)
            .with_level(level)
    });
    Compatibility {
        findings: findings.into(),
        kubernetes: Sides { primary: true, standby: true },
        samples: Err(reason.to_owned()),
        served: None,
    }
}
