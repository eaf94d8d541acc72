//! Reads the values that a first sync would replace. The load on the primary is proportional to the number of keys that
//! the standby already has, so an empty standby causes none.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::scope::Scope;
use etcd_sync_session::{OverwriteCounter, Overwrites, Start};
use futures_util::stream::{StreamExt, iter};

use crate::cluster::read::Scan;
use crate::pair::Pair;
use crate::record::ledgers::saved_keys;
use crate::record::snapshot::read_snapshot;

/// Page size for keys-only reads.
const PAGE_KEYS: i64 = 5_000;

/// Values in one request, and the requests in flight to each cluster.
const BATCH_KEYS: usize = 32;
const BATCHES_AT_ONCE: usize = 8;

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
        let reads: Vec<_> = keys.chunks(BATCH_KEYS).map(|keys| read_both(pair, encryption, keys)).collect();
        let mut batches = iter(reads).buffer_unordered(BATCHES_AT_ONCE);
        while let Some(batch) = batches.next().await {
            let (standby, primary) = batch?;
            for kv in &standby {
                counter.add(kv, primary.iter().find(|other| other.key == kv.key));
            }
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

/// Returns the standby's and the primary's values of these keys, ready to be decrypted.
async fn read_both(
    pair: &Pair,
    encryption: &Encryption,
    keys: &[Bytes],
) -> Result<(Vec<KeyValue>, Vec<KeyValue>), Error> {
    let (standby, primary) = tokio::try_join!(read(&pair.standby, keys), read(&pair.primary, keys))?;
    encryption.unwrap_keys(&standby).await;
    encryption.unwrap_keys(&primary).await;
    Ok((standby, primary))
}

/// Reads the keys that exist. Requests get smaller if they exceed a limit or fail in transit, as over a slow link.
async fn read(etcd: &Etcd, mut keys: &[Bytes]) -> Result<Vec<KeyValue>, Error> {
    let mut found = Vec::new();
    let mut limit = keys.len();
    while !keys.is_empty() {
        let (batch, rest) = keys.split_at(limit.min(keys.len()));
        match etcd.get_all(batch.iter().cloned()).await {
            Ok(reply) => {
                found.extend(reply.gets.into_iter().flatten());
                keys = rest;
            }
            Err(error) if batch.len() > 1 && may_be_too_large(&error) => limit = batch.len().div_ceil(4),
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

fn may_be_too_large(error: &Error) -> bool {
    matches!(error, Error::TooManyOps { .. } | Error::MessageTooLarge { .. }) || error.is_transient()
}
