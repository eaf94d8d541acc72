//! Brings the record of an earlier release up to date before a session begins.

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_core::scope::Scope;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::record::role::{RoleError, migrate};
use etcd_sync_pair::record::snapshot::read_checkpoint;

use crate::drive::SessionOutcome;

/// Keys read at once.
const PAGE: i64 = 1_000;

/// Migrates the role, and prepares the ledger for a scope that the upgrade has widened.
pub(super) async fn upgrade_record(standby: &Etcd, fence: &Fence, scope: &Scope) -> Result<(), SessionOutcome> {
    match migrate(standby).await {
        Ok(_) => record_added_keys(standby, fence, scope).await.map_err(SessionOutcome::Failed),
        Err(RoleError::Etcd(error)) => Err(SessionOutcome::Failed(error)),
        Err(error) => Err(SessionOutcome::Paused(PauseReason::RoleConflict, error.to_string())),
    }
}

/// Records the standby's keys that an upgrade brings into scope as local. Their revisions would otherwise make them
/// look replicated.
async fn record_added_keys(standby: &Etcd, fence: &Fence, scope: &Scope) -> Result<(), Error> {
    let checkpoint = read_checkpoint(standby, &fence.keys).await?.known();
    if !checkpoint.is_some_and(|checkpoint| scope.is_upgrade_of(&checkpoint.scope)) {
        return Ok(());
    }
    let mut pages = Scan::keys(standby, scope.added_ranges(), PAGE);
    while let Some(page) = pages.next().await? {
        // A key that a rule includes was in scope before.
        let is_added = |kv: &KeyValue| scope.in_scope(&kv.key) && scope.rule_of(&kv.key, None).is_none();
        let added: Vec<_> = page.kvs.into_iter().filter(is_added).collect();
        let put = |kv: &KeyValue| Op::Put { key: fence.keys.local_entry(&kv.key), value: Default::default(), lease: 0 };
        // Failed compares need no handling here, because the session's first transaction then fails too.
        let txn = |some: &[KeyValue]| Txn {
            compares: fence.leads_standby(),
            success: some.iter().map(put).collect(),
            failure: vec![],
        };
        let mut rest = &added[..];
        while !rest.is_empty() {
            standby.txn_batch(&mut rest, txn).await.1.map_err(|failure| failure.error().clone())?;
        }
    }
    Ok(())
}
