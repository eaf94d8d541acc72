//! Reads the risks of a promotion from the standby alone, for [`Risks::decide`].

use std::collections::HashSet;
use std::time::Duration;

use anyhow::{Context as _, Result};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_model::findings::comparison::Comparison;
use etcd_sync_model::journal::Loss;
use etcd_sync_model::journal::account::Account;
use etcd_sync_model::promotion::Risks;
use etcd_sync_pair::compare::verdict::remove_arrived;
use etcd_sync_pair::damage::{DamageScan, History, Scanner};
use etcd_sync_pair::pair::Pair;
use tokio::time::timeout;

use super::account::{add_repairs, link_state};
use crate::checks::liveness::position::record_with_checkpoint;

/// The time limit for scanning the standby's history. Helm does not wait long for its hook.
const SCAN_TIMEOUT: Duration = Duration::from_secs(20);

/// Reads the risks and the loss of promoting the standby of `pair` without a failover's preflight and repair. Keys that
/// other clients have deleted therefore count as missed. The caller adds its evidence about the primary.
pub async fn read_risks(config: &Config, pair: &Pair, encryption: &Encryption) -> Result<(Risks, Account)> {
    let Pair { standby, keys, .. } = pair;
    let mut scanner = Scanner::new(History { standby, keys, scope: &config.scope, encryption });
    let history = match timeout(SCAN_TIMEOUT, Box::pin(scanner.scan())).await {
        Ok(Ok(history)) => history,
        Ok(Err(_)) | Err(_) => DamageScan::UNKNOWN,
    };
    // A resync completes the history and deletes the monitor's result, so the record is read after the history.
    let (record, checkpoint) = record_with_checkpoint(pair).await?;
    let contact_ms = record.primary_contact.as_ref().map(|contact| contact.at_ms);
    let mut last = record.current_verdict().map(|result| result.comparison());
    if let Some(last) = &mut last {
        remove_arrived(standby, keys, last).await.context("the standby cannot be read")?;
    }

    let mut account = Account::at(Loss::new(&checkpoint, record.primary_contact, now_ms()));
    let mut state = link_state(pair, &config.link, &mut account).await;
    account.add_history(&history.damaged, history.is_complete);
    add_repairs(&mut state.ledgers, &scanner);
    account.add_link_state(&state);
    account.add_last_comparison(last.as_ref(), &state);

    let lost = history.lost_keys();
    let others: Option<Comparison> = last.map(|last| last.after_recovery(&lost, &HashSet::new()));
    let risks = Risks::of_standby(checkpoint.phase, others.as_ref(), contact_ms, history.is_complete);
    Ok((Risks { missed: risks.missed + lost.len() as u64, ..risks }, account))
}
