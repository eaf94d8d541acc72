//! Reads the waiting objects of a standby.

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::link::waiting::{WAITING_KEYS_MAX, Waiting};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{CRDS, Kinds};
use futures_util::TryStreamExt;

use crate::cluster::read::Scan;
use crate::cluster::space::growth_by;

/// Values read at once: volumes and claims are small.
const PAGE: i64 = 250;
const KEYS_PAGE: i64 = 5_000;
const CRDS_PAGE: i64 = 20;

/// Reads the waiting objects at a revision (0: the newest), up to one page more than [`WAITING_KEYS_MAX`].
pub async fn waiting(standby: &Etcd, keys: &StateKeys, revision: Revision) -> Result<Waiting, Error> {
    index(Scan::values(standby, [KeyRange::prefix(&keys.waiting_prefix)], PAGE).at(revision), keys).await
}

/// Like [`waiting`], as if all values were empty.
pub async fn waiting_without_values(standby: &Etcd, keys: &StateKeys, revision: Revision) -> Result<Waiting, Error> {
    index(Scan::keys(standby, [KeyRange::prefix(&keys.waiting_prefix)], PAGE).at(revision), keys).await
}

/// Like [`waiting`] at the newest revision, with each value [examined](Waiting::examine). Values that are in the
/// index of an `earlier` session are not read again.
pub async fn examined(
    standby: &Etcd,
    keys: &StateKeys,
    scope: &Scope,
    encryption: &Encryption,
    kinds: &Kinds,
    earlier: &Waiting,
) -> Result<Waiting, Error> {
    let mut waiting = Waiting::default();
    let mut pages = Scan::keys(standby, [KeyRange::prefix(&keys.waiting_prefix)], KEYS_PAGE);
    while waiting.len() <= WAITING_KEYS_MAX
        && let Some(page) = pages.next().await?
    {
        let is_new = |kv: &KeyValue| {
            let key = &kv.key[keys.waiting_prefix.len()..];
            !waiting.try_reuse(earlier, scope, key, StandbyRevision(kv.mod_revision))
        };
        let entries = Vec::from_iter(page.kvs.into_iter().filter(is_new).map(|kv| kv.key));
        let mut values = standby.get_many(entries, 0);
        while let Some(found) = values.try_next().await? {
            encryption.unwrap_keys(found.as_slice()).await;
            let Some(kv) = found else { continue };
            let key = &kv.key[keys.waiting_prefix.len()..];
            waiting.insert(key, &kv);
            waiting.examine(scope, kinds, &encryption.keyring, key, &kv.value);
        }
    }
    Ok(waiting)
}

async fn index(mut pages: Scan<'_>, keys: &StateKeys) -> Result<Waiting, Error> {
    let mut waiting = Waiting::default();
    while waiting.len() <= WAITING_KEYS_MAX
        && let Some(page) = pages.next().await?
    {
        page.kvs.iter().for_each(|kv| waiting.insert(&kv.key[keys.waiting_prefix.len()..], kv));
    }
    Ok(waiting)
}

/// The most that the standby's database grows when the waiting objects are activated.
pub async fn activation_growth(standby: &Etcd, keys: &StateKeys) -> Result<u64, Error> {
    let mut bytes = 0;
    let mut pages = Scan::values(standby, [KeyRange::prefix(&keys.waiting_prefix)], PAGE);
    while let Some(page) = pages.next().await? {
        bytes += growth_by(&page.kvs);
    }
    Ok(bytes)
}

/// The CRDs that wait, under their live keys.
pub async fn waiting_definitions(standby: &Etcd, keys: &StateKeys, scope: &Scope) -> Result<Vec<KeyValue>, Error> {
    let ranges = Vec::from_iter(scope.ranges_below(CRDS).iter().map(|range| keys.waiting_range(range)));
    Scan::values(standby, ranges, CRDS_PAGE)
        .map(|kv| KeyValue { key: kv.key.slice(keys.waiting_prefix.len()..), ..kv })
        .await
}
