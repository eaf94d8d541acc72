//! Reads the waiting objects of a standby.

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::link::waiting::{WAITING_KEYS_MAX, Waiting};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{CRDS, Kinds};

use crate::cluster::read::Scan;
use crate::cluster::space::growth_by;

/// Values read at once: volumes and claims are small.
const PAGE: i64 = 250;
const CRDS_PAGE: i64 = 20;

/// Reads the waiting objects at a revision (0: the newest), up to one page more than [`WAITING_KEYS_MAX`].
pub async fn waiting(standby: &Etcd, keys: &StateKeys, revision: Revision) -> Result<Waiting, Error> {
    index(Scan::values(standby, [KeyRange::prefix(&keys.waiting_prefix)], PAGE).at(revision), keys, None).await
}

/// Like [`waiting`], as if all values were empty.
pub async fn waiting_without_values(standby: &Etcd, keys: &StateKeys, revision: Revision) -> Result<Waiting, Error> {
    index(Scan::keys(standby, [KeyRange::prefix(&keys.waiting_prefix)], PAGE).at(revision), keys, None).await
}

/// Like [`waiting`] at the newest revision, with each value [examined](Waiting::examine).
pub async fn examined(
    standby: &Etcd,
    keys: &StateKeys,
    scope: &Scope,
    encryption: &Encryption,
    kinds: &Kinds,
) -> Result<Waiting, Error> {
    let pages = Scan::objects(standby, encryption, [KeyRange::prefix(&keys.waiting_prefix)], PAGE);
    index(pages, keys, Some((scope, kinds, encryption))).await
}

async fn index(
    mut pages: Scan<'_>,
    keys: &StateKeys,
    examine: Option<(&Scope, &Kinds, &Encryption)>,
) -> Result<Waiting, Error> {
    let mut waiting = Waiting::default();
    while waiting.len() <= WAITING_KEYS_MAX
        && let Some(page) = pages.next().await?
    {
        for kv in &page.kvs {
            let key = &kv.key[keys.waiting_prefix.len()..];
            waiting.insert(key, kv);
            if let Some((scope, kinds, encryption)) = examine {
                waiting.examine(scope, kinds, &encryption.keyring, key, &kv.value);
            }
        }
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
