//! Runs the checks before a copy as a part of the preflight before a switch.

use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::compare::conflicts::ServedVersions;
use etcd_sync_model::findings::{Check, Finding, Level, Purpose, WarningId};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::copy::{CopyContext, prefix_without_primary, run_checks};
use etcd_sync_pair::preflight::reads::{ReadFailure, Unfinished, report_unfinished};
use etcd_sync_pair::preflight::sources::samples::Sample;
use etcd_sync_pair::preflight::{Clients, FactError};

use super::options::SwitchOptions;
use super::sources::etcds::Etcds;

/// The result of these checks before a switch, with the data that the other checks reuse.
pub struct Compatibility {
    pub findings: Vec<Finding>,
    /// Whether each etcd holds Kubernetes data. True if that is unknown.
    pub kubernetes: Sides<bool>,
    /// At least one value of each synchronized resource on the primary.
    pub samples: Result<Vec<Sample>, FactError>,
    pub served: Option<ServedVersions>,
}

/// Like [`etcd_sync_pair::preflight::before_copy`], but a failed or slow read affects only the checks that need it, and the primary may be down.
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
            ..prefix_without_primary(&reason.to_string())
        });
    }
    let samples = match unfinished.iter().find(|unfinished| unfinished.check == Check::Encryption) {
        Some(unfinished) => Err(FactError::Failed(format!("the search for resources {}", unfinished.cause))),
        None if !has_primary => Err(FactError::Unreachable(Side::Primary)),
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
        samples: Err(FactError::Failed(reason.to_owned())),
        served: None,
    }
}
