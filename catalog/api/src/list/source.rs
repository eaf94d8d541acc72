//! The origin of a list's rows.

use common_apiserver::status::Result;
use etcd_sync_catalog_core::query::{Query, Start};
use etcd_sync_catalog_core::row::StoredRow;
use etcd_sync_catalog_store::Page;

use crate::database::Reader;

/// Maximum number of rows that [`Source::for_each`] reads in one transaction.
const ROWS_PER_PAGE: u32 = 1_000;

/// The rows of a list.
#[derive(Debug)]
pub enum Source {
    /// No rows.
    Nothing,
    /// The result of a search.
    Query(Box<Query>),
    /// The retained versions of the object that a query names, newest first.
    Versions(Box<Query>),
}

impl Source {
    /// Creates a search source. Empty cluster or resource lists match nothing here, whereas the store treats them as
    /// "all".
    pub fn query(query: Query) -> Source {
        if query.clusters.is_empty() || query.resources.is_empty() {
            Source::Nothing
        } else {
            Source::Query(Box::new(query))
        }
    }

    /// Reads at most `limit` rows.
    pub async fn page(&self, reader: &Reader, start: &Start, limit: u32) -> Result<Page> {
        match self {
            Source::Nothing => Ok(Page::default()),
            Source::Query(query) => reader.run(|store| store.page(query, start, limit)).await,
            Source::Versions(query) => reader.run(|store| store.versions_of(query, start, limit)).await,
        }
    }

    /// Reads at most `limit` rows as they were at a position of the change log, and says whether that was possible.
    pub async fn page_at(
        &self,
        reader: &Reader,
        start: &Start,
        limit: u32,
        position: Option<i64>,
    ) -> Result<(Page, bool)> {
        match (self, position) {
            (Source::Query(query), Some(position)) => {
                reader.run(|store| store.page_at(query, start, limit, position)).await
            }
            _ => Ok((self.page(reader, start, limit).await?, true)),
        }
    }

    /// Counts the rows from `start` on.
    pub async fn count(&self, reader: &Reader, start: Start) -> Result<u64> {
        if let Source::Query(query) = self {
            return reader.run(|store| store.count(query, &start)).await;
        }
        let mut count = 0;
        self.for_each(reader, start, |_| count += 1).await?;
        Ok(count)
    }

    /// Visits the rows from `start` on.
    pub async fn for_each(&self, reader: &Reader, mut start: Start, mut visit: impl FnMut(StoredRow)) -> Result<()> {
        loop {
            let page = self.page(reader, &start, ROWS_PER_PAGE).await?;
            page.rows.into_iter().for_each(&mut visit);
            let Some(cursor) = page.next else { return Ok(()) };
            start = Start::After(cursor);
        }
    }
}
