//! Reads a page as it was at a position of the change log, so that all pages of a list show one state.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use etcd_sync_catalog_core::query::{Cursor, Query, Start, matches};
use etcd_sync_catalog_core::row::StoredRow;

use super::order::SortKey;
use super::page::Page;
use crate::database::Transaction;
use crate::error::Error;
use crate::log::{Detail, Entry, VersionReference, entries_since, find, has_lost_namespace};
use crate::store::Store;

/// Maximum number of old versions that are loaded for one page.
const RESTORED_MAX: usize = 2_000;
/// The number of old versions that one statement loads. Each can have 4 MiB.
const RESTORED_PER_READ: usize = 16;
/// Maximum number of bytes of old versions in one page.
const RESTORED_BYTES_MAX: usize = 16 << 20;

impl Store {
    /// Like [`Store::page`], but returns the rows as they were at a log position. A page can be empty without being the
    /// last one.
    ///
    /// Returns the current rows and `false` instead if the log cannot undo the later changes, or if the query has an
    /// offset, an owner or several resources.
    pub async fn page_at(
        &self,
        query: &Query,
        start: &Start,
        limit: u32,
        position: i64,
    ) -> Result<(Page, bool), Error> {
        let mut page = self.page(query, start, limit).await?;
        let from = match start {
            _ if query.resources.len() != 1 || query.owner.is_some() || query.removed => return Ok((page, false)),
            Start::Offset(1..) => return Ok((page, false)),
            Start::First | Start::Offset(0) => None,
            Start::After(cursor) => Some(cursor),
        };
        let mut transaction = self.database.read().await?;
        let is_exact = rewind(&mut transaction, query, from, &mut page, position).await?;
        transaction.commit().await?;
        if let Some(limit) = Some(limit.max(1) as usize).filter(|limit| page.rows.len() > *limit) {
            page.rows.truncate(limit);
            page.next = page.rows.last().map(|last| SortKey::of(query).cursor(last));
        }
        Ok((page, is_exact))
    }
}

/// Replaces the rows that changed after the position by their versions at that position. Returns whether that was
/// possible.
async fn rewind(
    transaction: &mut Transaction,
    query: &Query,
    from: Option<&Cursor>,
    page: &mut Page,
    position: i64,
) -> Result<bool, Error> {
    let Some(entries) = entries_since(transaction, position, &query.clusters, &query.resources[0]).await? else {
        return Ok(false);
    };
    let mut changed = HashMap::new();
    for (cluster, Entry(key, old, _)) in &entries {
        changed.entry((cluster.as_str(), key.as_str())).or_insert(*old);
    }
    if changed.is_empty() || has_lost_namespace(transaction, query, position).await? {
        return Ok(changed.is_empty());
    }
    let old = changed.iter().filter_map(|((cluster, key), old)| Some(VersionReference::new(cluster, key, (*old)?)));
    let old: BTreeSet<_> = old.collect();
    let count = old.len();
    let order = SortKey::of(query);
    let mut old_metadata = find(transaction, old, Detail::WithoutObject).await?;
    if old_metadata.len() < count {
        return Ok(false);
    }
    old_metadata.retain(|_, stored| {
        let cursor = order.cursor(stored);
        (query.namespaces.is_empty() || query.namespaces.contains(&stored.row.namespace))
            && from.is_none_or(|from| order.compare(&cursor, from).is_gt())
            && page.next.as_ref().is_none_or(|until| order.compare(&cursor, until).is_le())
    });
    let Some(restored) = restore(transaction, query, old_metadata.into_keys().collect()).await? else {
        return Ok(false);
    };
    page.rows.retain(|stored| !changed.contains_key(&(stored.cluster.as_str(), stored.row.key.as_str())));
    page.rows.extend(restored);
    page.rows.sort_by(|a, b| order.compare(&order.cursor(a), &order.cursor(b)));
    Ok(true)
}

/// Loads the versions that the query selects; `None` if they are too many or too large.
async fn restore(
    transaction: &mut Transaction,
    query: &Query,
    versions: Vec<VersionReference>,
) -> Result<Option<Vec<StoredRow>>, Error> {
    if versions.len() > RESTORED_MAX {
        return Ok(None);
    }
    let mut rows = Vec::new();
    let mut bytes = 0;
    for some in versions.chunks(RESTORED_PER_READ) {
        for stored in find(transaction, some.iter().cloned().collect(), Detail::WithObject).await?.into_values() {
            if matches(query, &stored) {
                bytes += stored.row.object.0.len();
                rows.push(Arc::unwrap_or_clone(stored));
            }
        }
        if bytes > RESTORED_BYTES_MAX {
            return Ok(None);
        }
    }
    Ok(Some(rows))
}
