//! Moves volumes and deferred objects back to the waiting prefix, where controllers cannot see them.
//!
//! This precedes the role change. No synchronizer can write until then, so no claim is deleted or replaced while its
//! volume is live.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_pair::cluster::lanes::write_lanes;
use etcd_sync_pair::cluster::read::get_existing;
use etcd_sync_pair::cluster::space::{SpaceBudget, growth_by};
use etcd_sync_pair::pair::Pair;

use super::plan::return_to_waiting;

/// The objects of one transaction, and of one round of concurrent transactions.
const LANE_OBJECTS: usize = 63;
const ROUND_OBJECTS: usize = 8 * LANE_OBJECTS;

const UNREADABLE: &str = "the objects that must wait cannot be read";
const NOT_MOVED: &str = "the objects cannot be moved (none are lost; run this command again)";

/// Moves the live objects among `keys` to their waiting entries, and returns their number. `role` must be unchanged.
pub async fn move_to_waiting(pair: &Pair, role: Option<&KeyValue>, keys: &[Bytes]) -> Result<u64> {
    let space = SpaceBudget::for_new_standby(&pair.standby);
    let mut moved = 0;
    for page in keys.chunks(ROUND_OBJECTS) {
        let live = get_existing(&pair.standby, page.to_vec(), 0).await.context(UNREADABLE)?;
        space.admit(growth_by(&live)).await.context(NOT_MOVED)?;
        let txn = |some: &[KeyValue]| return_to_waiting(&pair.keys, role, some);
        for (batch, reply) in write_lanes(&pair.standby, live.chunks(LANE_OBJECTS).collect(), txn).await {
            // Objects are left unsent only after a failure, which this loop reaches too.
            let Some(reply) = reply.transpose().context(NOT_MOVED)? else { continue };
            ensure!(
                reply.succeeded,
                "another client changed a volume or the role. Stop it, then run this command again"
            );
            moved += batch.len() as u64;
        }
    }
    Ok(moved)
}
