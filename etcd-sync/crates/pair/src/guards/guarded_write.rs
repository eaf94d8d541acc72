//! Writes the objects of the gate and the pod block.

use common_etcd::Etcd;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};

use super::holds::GuardError;

/// Writes in one transaction while `compares` are true. Returns whether there was anything to write.
pub async fn commit(etcd: &Etcd, compares: &[Compare], success: Vec<Op>) -> Result<bool, GuardError> {
    if success.is_empty() {
        return Ok(false);
    }
    let txn = Txn { compares: compares.to_vec(), success, failure: Vec::new() };
    let reply = etcd.txn(txn).await.map_err(|failure| failure.error().clone())?;
    if reply.succeeded { Ok(true) } else { Err(GuardError::Fenced) }
}
