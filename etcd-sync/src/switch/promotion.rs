//! Reads the risks of a promotion from the standby, for a failover and for the uninstall hook.

use std::collections::HashSet;
use std::time::Duration;

use etcd_sync_core::link::state::Phase;
use etcd_sync_model::damage::Damaged;
use etcd_sync_model::findings::Finding;
use etcd_sync_model::findings::comparison::{Compared, LastComparison};
use etcd_sync_model::journal::account::Account;
use etcd_sync_model::promotion::Risks;
use etcd_sync_pair::damage::{DamageScan, Scanner};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;

use super::account::{add_preflight, add_repairs, link_state};
use super::plan::MissingKeys;
use super::steps::RepairStep;
use crate::checks::Readiness;
use crate::checks::verdict::add_failover_findings;

pub struct StandbyFacts {
    pub findings: Vec<Finding>,
    pub missing: MissingKeys,
    pub repair: RepairStep,
    /// The keys that other clients edited. They stay.
    pub edited: Vec<Damaged>,
    /// The reason why the standby's history could not be read.
    pub history_error: Option<String>,
}

/// Adds the standby's history and ledgers to a failover's `preflight`, and completes the `account`. A rewind passes the keys
/// that it gives their values. The caller adds its evidence about the primary to the risks.
pub async fn read_standby(
    pair: &Pair,
    phase: Phase,
    mut preflight: Readiness,
    scanner: &mut Scanner<'_>,
    scan_limit: Duration,
    rewound: Option<&HashSet<String>>,
    account: &mut Account,
) -> (Risks, StandbyFacts) {
    let settled = rewound.cloned().unwrap_or_default();
    let mut state = link_state(pair, &preflight.facts.link, account).await;
    // Scan the history last, because etcd blocks the standby's writes while it loads the history.
    let scan = read_within(scan_limit, Box::pin(scanner.scan())).await;
    let history_error = scan.as_ref().err().map(ToString::to_string);
    let mut history = scan.unwrap_or(DamageScan::UNKNOWN);
    history.damaged.retain(|one| !settled.contains(&one.name()));
    add_repairs(&mut state.ledgers, scanner);
    // A rewind drops the primary's later changes on purpose, so the keys that they would delete are no loss.
    if let Some(request) = state.approval_request.as_mut().filter(|_| rewound.is_some()) {
        request.losses = None;
    }

    let repaired = history.lost_keys();
    let contact_ms = preflight.facts.contact_ms();
    let compared = &mut preflight.facts.compared;
    preflight.findings = add_failover_findings(preflight.findings, compared, contact_ms, Ok(&history), &settled);
    if let Compared::Now(last) | Compared::Failed { last: LastComparison::Available(last), .. } = compared {
        *last = last.after_recovery(&repaired, &settled);
    }
    let comparison = preflight.facts.compared.newest();
    let risks = Risks {
        repairable: repaired.len() as u64,
        ..Risks::of_standby(phase, comparison, contact_ms, history.is_complete)
    };
    account.add_history(&history.damaged, history.is_complete);
    add_preflight(account, &state, &preflight);
    account.remove_differences(&repaired);
    account.remove_differences(&settled);

    let (lost, edited) = history.damaged.into_iter().partition(Damaged::is_lost);
    let missing = MissingKeys::of(comparison);
    let repair = RepairStep { lost, settled };
    (risks, StandbyFacts { findings: preflight.findings, missing, repair, edited, history_error })
}
