//! A random ID that identifies a standby, in addition to etcd's cluster ID.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::fence::Fence;
use etcd_sync_core::link::state::IDENTITY;

/// Returns the ID if both clusters have the same one.
pub async fn shared(primary: &Etcd, standby: &Etcd) -> Result<Option<String>, Error> {
    let (Some(primary_id), Some(standby_id)) = (read(primary).await?, read(standby).await?) else { return Ok(None) };
    Ok((primary_id == standby_id).then(|| printable(&standby_id)))
}

/// Creates the standby's ID if it has none. Only the leader's write succeeds.
pub async fn create_if_absent(standby: &Etcd, fence: &Fence) -> Result<(), Error> {
    if read(standby).await?.is_some() {
        return Ok(());
    }
    let key = Bytes::from_static(IDENTITY);
    let absent = Compare::absent(key.clone());
    let success = vec![Op::Put { key, value: random().into(), lease: 0 }];
    let created = standby.txn(Txn { compares: vec![absent, fence.is_leader()], success, failure: vec![] }).await;
    created.map(drop).map_err(|failure| failure.error().clone())
}

async fn read(etcd: &Etcd) -> Result<Option<Bytes>, Error> {
    Ok(etcd.get(IDENTITY).await?.0.map(|kv| kv.value))
}

/// Returns 32 hexadecimal digits. The seeds of `RandomState` are random enough to distinguish clusters.
fn random() -> String {
    [0; 2].map(|_: u8| format!("{:016x}", RandomState::new().hash_one(std::process::id()))).concat()
}

#[cfg(test)]
mod tests {
    use super::random;

    #[test]
    fn random_ids_are_distinct_and_32_digits_long() {
        let created = [random(), random()];
        assert_ne!(created[0], created[1]);
        assert!(created.iter().all(|id| id.len() == 32 && id[..16] != id[16..]), "{created:?}");
    }
}
