//! Keeps a decoded copy of some directories, for programs that poll them.

use std::collections::BTreeMap;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision};
use etcd_sync_core::object::encryption::Keyring;
use futures_util::TryStreamExt;

use super::read::Scan;

/// Keys in one page.
const PAGE: i64 = 5_000;

/// The decoded objects of some ranges. A refresh lists the keys, and reads only the values that have changed.
pub struct Mirror<T> {
    ranges: Vec<KeyRange>,
    decode: fn(&Keyring, &KeyValue) -> Option<T>,
    known: BTreeMap<Bytes, (Revision, Option<T>)>,
}

impl<T> Mirror<T> {
    pub fn new(ranges: Vec<KeyRange>, decode: fn(&Keyring, &KeyValue) -> Option<T>) -> Self {
        Mirror { ranges, decode, known: BTreeMap::new() }
    }

    pub async fn refresh(
        &mut self,
        etcd: &Etcd,
        encryption: &Encryption,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<(), Error> {
        let with_revision = |kv: KeyValue| is_wanted(&kv.key).then_some((kv.key, kv.mod_revision));
        let listed: BTreeMap<Bytes, Revision> =
            Scan::keys(etcd, self.ranges.clone(), PAGE).filter_map(with_revision).await?;
        self.known.retain(|key, (revision, _)| listed.get(key) == Some(revision));
        let changed = Vec::from_iter(listed.into_keys().filter(|key| !self.known.contains_key(key)));
        let mut values = etcd.get_many(changed, 0);
        while let Some(found) = values.try_next().await? {
            encryption.unwrap_keys(found.as_slice()).await;
            if let Some(kv) = found {
                let decoded = (self.decode)(&encryption.keyring, &kv);
                self.known.insert(Bytes::copy_from_slice(&kv.key), (kv.mod_revision, decoded));
            }
        }
        Ok(())
    }

    /// The objects that could be decoded, in the order of their keys.
    pub fn objects(&self) -> impl Iterator<Item = &T> {
        self.known.values().filter_map(|(_, object)| object.as_ref())
    }
}
