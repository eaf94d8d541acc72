//! Stores the hook's result, for `status`.

use anyhow::Result;
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::hook_record::{HookRecord, HookResult};
use etcd_sync_pair::record::snapshot::read_snapshot;

use super::plan::UninstallRefusal;
use crate::output::Refused;

/// Writes nothing to a cluster that this link has never synchronized.
pub async fn store(config: &Config, ended: &Result<HookResult>) -> Result<()> {
    let standby = config.standby.etcd()?;
    let keys = StateKeys::new(&config.link);
    let record = read_snapshot(&standby, &keys).await?;
    if !record.checkpoint.exists() {
        return Ok(());
    }
    let promoted = record.role() == Role::Primary
        && record.promotion.get()?.is_some_and(|promotion| promotion.run == Promotion::BY_UNINSTALLATION);
    let result = match ended.as_ref().map_err(|error| error.downcast_ref::<Refused>()) {
        Ok(result) => *result,
        Err(Some(refused)) if matches!(refused.as_ref(), Some(UninstallRefusal::Alive { .. })) => {
            HookResult::PrimaryNotDown
        }
        Err(Some(_)) => HookResult::Refused,
        Err(None) => HookResult::Failed,
    };
    let value = HookRecord { format: HookRecord::FORMAT, at_ms: now_ms(), result, promoted }.encode();
    let put = Op::Put { key: keys.uninstall_hook, value, lease: 0 };
    standby.txn(Txn { compares: vec![], success: vec![put], failure: vec![] }).await?;
    Ok(())
}
