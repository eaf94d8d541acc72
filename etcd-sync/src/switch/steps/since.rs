//! Finds changes in both clusters after their comparison.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_pair::cluster::changes::recent_changes;
use etcd_sync_pair::damage::{DamageScan, Scanner};
use tracing::warn;

use crate::output::refuse;
use crate::switch::Context;
use crate::switch::account::{add_repairs, ledgers};
use crate::switch::journal::Journal;
use crate::switch::plan::SwitchRefusal;

/// Describes the primary's first change in scope after `revision`. Filtered keys are ignored, because Events keep
/// expiring for an hour after the last API server stops.
///
/// # Errors
/// The primary cannot be read, or has compacted that history.
pub async fn written_since(context: &Context<'_>, revision: PrimaryRevision) -> Result<Option<String>> {
    let mut found = None;
    recent_changes(&context.pair.primary, context.scope, context.scope.ranges(), revision.get(), |change| {
        found = Some(format!("{} at revision {}", printable(change.key), change.revision));
        ControlFlow::Break(())
    })
    .await?;
    Ok(found)
}

/// Finds a key that was deleted on the standby after `revision`, is still absent, and exists on the primary.
///
/// # Errors
/// A cluster cannot be read, or the standby has compacted that history.
pub async fn deleted_since(context: &Context<'_>, revision: StandbyRevision) -> Result<Option<String>> {
    let mut gone: BTreeSet<Bytes> = BTreeSet::new();
    // Watch the state keys too. The newest revision is usually a journal entry, and receiving it avoids the wait for a
    // progress notification.
    let ranges = context.scope.standby_ranges();
    recent_changes(&context.pair.standby, context.scope, &ranges, revision.get(), |change| {
        if change.is_deletion {
            gone.insert(Bytes::copy_from_slice(change.key));
        } else {
            gone.remove(change.key);
        }
        ControlFlow::Continue(())
    })
    .await?;
    let on_primary = context.pair.primary.exist(gone.iter().cloned().collect()).await;
    let on_primary = on_primary.context("the primary cannot be read")?;
    Ok(gone.iter().zip(on_primary).find(|(_, on_primary)| *on_primary).map(|(key, _)| printable(key)))
}

/// Refuses a failover if other clients deleted keys on the standby after the plan was confirmed, because the promotion
/// would make that permanent. Adds their other changes to the account. A failed scan does not block the failover.
pub async fn check_no_new_deletions(
    context: &Context<'_>,
    scanner: &mut Scanner<'_>,
    journal: &mut Journal,
) -> Result<()> {
    let found = scanner.scan().await.unwrap_or_else(|error| {
        warn!(
            error = format!("{error:#}"),
            "cannot check whether other clients changed this standby after the plan was shown"
        );
        DamageScan::UNKNOWN
    });
    let run = journal.run();
    if !found.is_complete && !run.accepted.unchecked {
        warn!("the standby's history was compacted after the plan was shown, so deletions since then may go unnoticed");
    }
    let mut lost = Vec::from_iter(found.lost_keys());
    lost.retain(|key| !run.accepted.missed_keys.contains(key));
    lost.sort();
    if !lost.is_empty() {
        return refuse(SwitchRefusal::DeletedAfterPlan { keys: lost });
    }
    let mut account = run.account();
    let mut ledgers = ledgers(&context.pair, &mut account).await;
    add_repairs(&mut ledgers, scanner);
    account.add_ledgers(&ledgers);
    account.add_history(&found.damaged, found.is_complete);
    if account != run.account() {
        journal.update(|run| run.set_account(account)).await?;
    }
    Ok(())
}
