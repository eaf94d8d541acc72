//! Reads that need several requests, or a past revision.

use bytes::Bytes;
use common_etcd::{Error, Etcd, Pages, ScanOptions};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision, prefix_end, printable, successor};
use etcd_sync_core::etcd::request::{Page, ReadRange};
use etcd_sync_core::scope::STATE_ROOT;
use futures_util::TryStreamExt;

/// Reads ranges in their order, with [`Etcd::scan`].
pub struct Scan<'a> {
    etcd: &'a Etcd,
    ranges: Vec<KeyRange>,
    options: ScanOptions,
    encryption: Option<&'a Encryption>,
    pages: Option<Pages>,
}

impl<'a> Scan<'a> {
    /// Reads the newest keys without their values. The first page of each range has at most `limit` keys.
    pub fn keys(etcd: &'a Etcd, ranges: impl Into<Vec<KeyRange>>, limit: i64) -> Self {
        let options = ScanOptions { limit, keys_only: true, ..ScanOptions::default() };
        Scan { etcd, ranges: ranges.into(), options, encryption: None, pages: None }
    }

    /// Like [`Scan::keys`], with the values.
    pub fn values(etcd: &'a Etcd, ranges: impl Into<Vec<KeyRange>>, limit: i64) -> Self {
        Scan { options: ScanOptions { limit, ..ScanOptions::default() }, ..Scan::keys(etcd, ranges, limit) }
    }

    /// Like [`Scan::values`], and the values are ready to be decrypted.
    pub fn objects(etcd: &'a Etcd, encryption: &'a Encryption, ranges: impl Into<Vec<KeyRange>>, limit: i64) -> Self {
        Scan { encryption: Some(encryption), ..Scan::values(etcd, ranges, limit) }
    }

    /// Reads at this revision instead (0: the newest).
    pub fn at(self, revision: Revision) -> Self {
        Scan { options: ScanOptions { revision, ..self.options }, ..self }
    }

    /// Reads the next page, or returns `None` after the last.
    pub async fn next(&mut self) -> Result<Option<Page>, Error> {
        let pages = self.pages.get_or_insert_with(|| self.etcd.scan(std::mem::take(&mut self.ranges), self.options));
        let page = pages.next().await?;
        if let (Some(encryption), Some(page)) = (self.encryption, &page) {
            encryption.unwrap_keys(&page.kvs).await;
        }
        Ok(page)
    }

    /// Visits the keys of many ranges. The first pages of all are read together, so the limit should be small. Keys
    /// without values may lack their leases.
    pub async fn for_each(mut self, mut visit: impl FnMut(KeyValue)) -> Result<(), Error> {
        self.options.is_batched = true;
        while let Some(page) = self.next().await? {
            page.kvs.into_iter().for_each(&mut visit);
        }
        Ok(())
    }

    /// Collects the results of `select`, and keeps only a few pages in memory.
    pub async fn filter_map<T, C: Default + Extend<T>>(
        mut self,
        mut select: impl FnMut(KeyValue) -> Option<T>,
    ) -> Result<C, Error> {
        let mut found = C::default();
        while let Some(page) = self.next().await? {
            found.extend(page.kvs.into_iter().filter_map(&mut select));
        }
        Ok(found)
    }

    /// Like [`Scan::filter_map`], with a result for every key.
    pub async fn map<T, C: Default + Extend<T>>(self, convert: impl Fn(KeyValue) -> T) -> Result<C, Error> {
        self.filter_map(move |kv| Some(convert(kv))).await
    }

    /// Stops reading at the first key for which `select` has a result.
    pub async fn find_map<T>(mut self, select: impl Fn(&KeyValue) -> Option<T>) -> Result<Option<T>, Error> {
        while let Some(page) = self.next().await? {
            if let Some(found) = page.kvs.iter().find_map(&select) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Whether any key matches.
    pub async fn any(self, matches: impl Fn(&KeyValue) -> bool) -> Result<bool, Error> {
        Ok(self.find_map(move |kv| matches(kv).then_some(())).await?.is_some())
    }
}

/// Whether any of the ranges has a key.
pub async fn has_any(etcd: &Etcd, ranges: Vec<KeyRange>) -> Result<bool, Error> {
    Scan::keys(etcd, ranges, 1).any(|_| true).await
}

/// Reads one key at a revision (0: the newest).
pub async fn get_at(etcd: &Etcd, key: Bytes, revision: Revision) -> Result<Option<KeyValue>, Error> {
    Ok(etcd.read(ReadRange::single(key, false, revision)).await?.kvs.pop())
}

/// Reads those of the keys that exist at a revision (0: the newest).
pub async fn get_existing(etcd: &Etcd, keys: Vec<Bytes>, revision: Revision) -> Result<Vec<KeyValue>, Error> {
    let found: Vec<Option<KeyValue>> = etcd.get_many(keys, revision).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

/// Like [`get_existing`] at the newest revision, and the values are ready to be decrypted.
pub async fn get_objects(etcd: &Etcd, encryption: &Encryption, keys: Vec<Bytes>) -> Result<Vec<KeyValue>, Error> {
    let found = get_existing(etcd, keys, 0).await?;
    encryption.unwrap_keys(&found).await;
    Ok(found)
}

/// The names of all links that have keys in a cluster, at a revision (0: the newest). Takes one read for each, whatever its size.
pub async fn link_names(etcd: &Etcd, revision: Revision) -> Result<Vec<String>, Error> {
    let mut names = Vec::new();
    let mut range = KeyRange::prefix(STATE_ROOT);
    while let Some(first) =
        etcd.read(ReadRange { range: range.clone(), limit: 1, keys_only: true, revision }).await?.kvs.pop()
    {
        let relative_key = &first.key[STATE_ROOT.len()..];
        range = match relative_key.iter().position(|&byte| byte == b'/') {
            Some(slash) => {
                names.push(printable(&relative_key[..slash]));
                range.from(prefix_end(&first.key[..=STATE_ROOT.len() + slash]))
            }
            // A key without a second slash belongs to the cluster.
            None => range.from(successor(&first.key)),
        };
    }
    Ok(names)
}
