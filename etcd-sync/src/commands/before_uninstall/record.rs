//! Stores the hook's result, for `status`.

use anyhow::Result;
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::hook_record::{HookRecord, HookResult};
use etcd_sync_pair::record::snapshot::read_snapshot;

use super::is_primary_alive;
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
    let result = match ended {
        Ok(result) => *result,
        Err(error) if is_primary_alive(error) => HookResult::PrimaryNotDown,
        Err(error) if error.is::<Refused>() => HookResult::Refused,
        Err(_) => HookResult::Failed,
    };
    let value = HookRecord { format: HookRecord::FORMAT, at_ms: now_ms(), result, promoted }.encode();
    let put = Op::Put { key: keys.uninstall_hook, value, lease: 0 };
    standby.txn(Txn { compares: vec![], success: vec![put], failure: vec![] }).await?;
    Ok(())
}
