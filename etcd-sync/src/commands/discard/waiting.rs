//! Moves volumes and deferred objects back to the waiting prefix, where controllers cannot see them.
//!
//! This precedes the role change. No synchronizer can write until then, so no claim is deleted or replaced while its
//! volume is live.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_pair::cluster::read::get_existing;
use etcd_sync_pair::cluster::space::{SpaceBudget, growth_by};
use etcd_sync_pair::pair::Pair;
use futures_util::TryStreamExt;

use super::plan::return_to_waiting;

/// Objects read at once.
const READS_AT_ONCE: usize = 128;

const UNREADABLE: &str = "the objects that must wait cannot be read";
const NOT_MOVED: &str = "the objects cannot be moved (none are lost; run this command again)";

/// The most that the database grows by [`move_to_waiting`].
pub async fn growth(pair: &Pair, keys: Vec<Bytes>) -> Result<u64> {
    let add = async |sum, kv: Option<KeyValue>| Ok(sum + growth_by(&kv));
    pair.standby.get_many(keys, 0).try_fold(0, add).await.context(UNREADABLE)
}

/// Moves the live objects among `keys` to their waiting entries, and returns their number. `role` must be unchanged.
pub async fn move_to_waiting(pair: &Pair, role: Option<&KeyValue>, keys: &[Bytes]) -> Result<u64> {
    let space = SpaceBudget::for_new_standby(&pair.standby);
    let mut moved = 0;
    for page in keys.chunks(READS_AT_ONCE) {
        let live = get_existing(&pair.standby, page.to_vec(), 0).await.context(UNREADABLE)?;
        space.admit(growth_by(&live)).await.context(NOT_MOVED)?;
        let mut rest = &live[..];
        while !rest.is_empty() {
            let (batch, reply) =
                pair.standby.txn_batch(&mut rest, |some| return_to_waiting(&pair.keys, role, some)).await;
            let reply = reply.context(NOT_MOVED)?;
            ensure!(
                reply.succeeded,
                "another client changed a volume or the role. Stop it, then run this command again"
            );
            moved += batch.len() as u64;
        }
    }
    Ok(moved)
}
