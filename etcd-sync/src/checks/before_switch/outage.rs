//! Predicts a failover for a preflight that finds the primary down.

use std::collections::HashSet;

use etcd_sync_core::link::role::Role;
use etcd_sync_model::findings::{Check, Purpose};
use etcd_sync_pair::damage::{DamageScan, History, Scanner};
use etcd_sync_pair::read::read_within;

use super::context::SwitchContext;
use super::readiness::Readiness;
use super::run_checks;
use crate::checks::options::SwitchOptions;
use crate::checks::outage::Outage;
use crate::checks::verdict::add_failover_findings;

/// The inputs of the prediction that the preflight's own checks do not supply.
pub struct OutageFact {
    error: String,
    /// The failover's checks, unless the preflight has run the same ones.
    checks: Option<Box<Readiness>>,
    history: Result<DamageScan, String>,
}

/// Returns `None` unless the operator's next step may be a failover.
pub async fn read(context: &SwitchContext<'_>) -> Option<OutageFact> {
    let SwitchContext { options, pair, purpose, .. } = context;
    if options.is_emergency || !matches!(purpose, Purpose::Standalone | Purpose::Failover) {
        return None;
    }
    let etcds = context.etcds().await;
    let (Err(error), Ok(standby)) = (&etcds.primary, &etcds.standby) else { return None };
    if standby.record.role() != Role::Standby || standby.record.open_run.is_some() {
        return None;
    }
    let checks = async {
        if *purpose == Purpose::Failover {
            return None;
        }
        let options = SwitchOptions { is_emergency: true, ..**options };
        let failover = SwitchContext::new(&options, pair, Purpose::Failover, Some(etcds.clone())).await;
        Some(Box::new(Box::pin(run_checks(&failover)).await))
    };
    let SwitchOptions { config, encryption, .. } = options;
    let mut scanner =
        Scanner::new(History { standby: &pair.standby, keys: &pair.keys, scope: &config.scope, encryption });
    let (checks, scan) = tokio::join!(checks, read_within(options.check_timeout(), Box::pin(scanner.scan_if_short())));
    let too_long = "no synchronizer has examined it, and it is too long for a preflight";
    let history = scan.map_err(|why| why.to_string()).and_then(|scan| scan.ok_or_else(|| too_long.to_owned()));
    Some(OutageFact { error: error.to_string(), checks, history })
}

pub fn decide(preflight: &Readiness, fact: OutageFact) -> Outage {
    let Readiness { findings, facts, .. } = fact.checks.as_deref().unwrap_or(preflight);
    let history = fact.history.as_ref().map_err(String::as_str);
    let mut findings =
        add_failover_findings(findings.clone(), &facts.compared, facts.contact_ms(), history, &HashSet::new());
    // The other findings cover the warnings of `failover`. `client-port` only guesses whether a synchronizer still
    // reaches the primary, which the command observes.
    findings.retain(|finding| !matches!(finding.check, Check::Failover | Check::ClientPort));
    Outage { error: fact.error, findings, is_detailed: fact.checks.is_none() }
}
