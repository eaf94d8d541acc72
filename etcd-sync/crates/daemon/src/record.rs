//! Writes what the leader has observed into the standby's record.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::Fence;

/// Gives a key this value, or deletes it, unless it is so already. Returns false if this replica no longer leads a standby.
pub(super) async fn store(standby: &Etcd, fence: &Fence, key: &Bytes, value: Option<Bytes>) -> Result<bool, Error> {
    if standby.get(key).await?.0.map(|kv| kv.value) == value {
        return Ok(true);
    }
    write(standby, fence, key, value).await
}

/// Like [`store`], without reading the key first.
pub(super) async fn write(standby: &Etcd, fence: &Fence, key: &Bytes, value: Option<Bytes>) -> Result<bool, Error> {
    let change = match value {
        Some(value) => Op::Put { key: key.clone(), value, lease: 0 },
        None => Op::Delete { key: key.clone() },
    };
    let txn = Txn { compares: fence.leads_standby(), success: vec![change], failure: Vec::new() };
    standby.txn(txn).await.map(|reply| reply.succeeded).map_err(|failure| failure.error().clone())
}
