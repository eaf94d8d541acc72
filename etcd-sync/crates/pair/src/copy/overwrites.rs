//! Reads the values that a first sync would replace. The load on the primary is proportional to the number of keys that
//! the standby already has, so an empty standby causes none.

use bytes::Bytes;
use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_core::scope::Scope;
use etcd_sync_session::{OverwriteCounter, Overwrites, Start};
use futures_util::StreamExt;

use crate::cluster::read::Scan;
use crate::pair::Pair;
use crate::record::ledgers::saved_keys;
use crate::record::snapshot::read_snapshot;

/// Page size for keys-only reads.
const PAGE_KEYS: i64 = 5_000;

/// Counts the values that the link's first sync would replace. Reads nothing if the first sync is complete.
pub async fn count(pair: &Pair, scope: &Scope, encryption: &Encryption, start: &Start) -> Result<Overwrites, Error> {
    let scope = start.guards.apply(scope);
    let Some(mut counter) = OverwriteCounter::new(start, &scope, &encryption.keyring) else {
        return Ok(Overwrites::default());
    };
    if start.history.saved.0 > 0 {
        counter.set_saved_keys(saved_keys(&pair.standby, &pair.keys).await?);
    }
    if scope.plain_prefixes().next().is_some()
        && let Some(request) = read_snapshot(&pair.standby, &pair.keys).await?.approval_request.known()
    {
        counter.set_pending_request(request.evidence);
    }
    let mut pages = Scan::keys(&pair.standby, scope.scanned_ranges(), PAGE_KEYS);
    while let Some(page) = pages.next().await? {
        let keys: Vec<Bytes> =
            page.kvs.into_iter().filter(|kv| counter.count_standby_key(kv)).map(|kv| kv.key).collect();
        let mut values = pair.standby.get_many(keys.clone(), 0).zip(pair.primary.get_many(keys, 0));
        while let Some((standby, primary)) = values.next().await {
            let (Some(standby), primary) = (standby?, primary?) else { continue };
            encryption.unwrap_keys(std::slice::from_ref(&standby)).await;
            encryption.unwrap_keys(primary.as_slice()).await;
            counter.add(&standby, primary.as_ref());
        }
    }
    let mut pages = Scan::keys(&pair.primary, scope.scanned_ranges(), PAGE_KEYS);
    while counter.needs_primary_keys()
        && let Some(page) = pages.next().await?
    {
        page.kvs.iter().for_each(|kv| counter.add_primary_key(kv));
    }
    Ok(counter.finish())
}
