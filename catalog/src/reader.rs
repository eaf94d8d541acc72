//! The commands' view of the database.

use std::collections::BTreeSet;

use anyhow::{Context, Result, anyhow, ensure};
use common_runtime::clock;
use etcd_sync_catalog_core::decode::{built_in_kinds, mark_old_uids, to_value};
use etcd_sync_catalog_core::feed::{self, Feed};
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use etcd_sync_catalog_core::pair::{Freshness, Joiner, NoVerdict, Replication, RowPair};
use etcd_sync_catalog_core::query::{Query, Start, Waiting, check_text, named_version, resolve_kind};
use etcd_sync_catalog_core::row::{Json, StoredRow};
use etcd_sync_catalog_core::version::View;
use etcd_sync_catalog_store::{Access, StorageArgs, Store};
use serde_json::Value;

use crate::output::{Output, warn};

/// Maximum number of rows in memory. Each page has its own transaction, so a slow reader never blocks the feeds.
const PAGE_ROWS: u32 = 1_000;

/// Maximum number of cluster names in an error.
const NAMES_MAX: usize = 10;

/// A database that is open for reading, with its feeds and discovery data as last loaded.
#[derive(Debug)]
pub struct Reader {
    pub store: Store,
    pub feeds: Vec<Feed>,
    kinds: Vec<(String, Kind)>,
    loaded_ms: i64,
}

/// The rows of a query.
#[derive(Debug)]
pub struct Rows<'a> {
    store: &'a Store,
    query: Query,
    page: std::vec::IntoIter<StoredRow>,
    next: Option<Start>,
    converts: bool,
    /// Whether the rows are the versions of one object.
    is_history: bool,
}

/// The wall clock in Unix milliseconds.
pub fn now_ms() -> i64 {
    clock::now_ms().signed()
}

/// Parses a row's object.
pub fn object_of(stored: &StoredRow) -> Result<Value> {
    let mut object =
        to_value(&stored.row.object).with_context(|| format!("the row {:?} is damaged", stored.row.key))?;
    if stored.ended.is_some() {
        mark_old_uids(&mut object);
    }
    Ok(object)
}

/// Converts a row to the API version that the query requests, if any.
fn in_named_version(query: &Query, stored: StoredRow) -> Result<StoredRow> {
    let Some(view) = query.view_of(&stored.row) else { return Ok(stored) };
    convert(view, &stored).ok_or_else(|| {
        let name = &stored.row.name;
        let version = &stored.row.version;
        let wanted = view.api_version();
        anyhow!("cannot convert {name:?} from {version:?} to {wanted}; name the kind without a version")
    })
}

impl Reader {
    /// Opens the database, which must exist.
    pub async fn open(storage: &StorageArgs) -> Result<Reader> {
        let reader = Reader::open_without_kinds(storage).await?;
        Ok(Reader { kinds: reader.store.kinds().await?, ..reader })
    }

    /// Like [`Reader::open`], but skips the discovery data, which grows with the number of CRDs.
    pub async fn open_without_kinds(storage: &StorageArgs) -> Result<Reader> {
        let store = Store::open(storage, Access::Read).await?;
        let mut reader = Reader { store, feeds: Vec::new(), kinds: Vec::new(), loaded_ms: 0 };
        reader.reload_feeds().await?;
        ensure!(!reader.feeds.is_empty(), "the database has no clusters; check --database, or start the catalog");
        Ok(reader)
    }

    /// Loads the feeds and the discovery data again.
    pub async fn reload(&mut self) -> Result<()> {
        self.reload_feeds().await?;
        self.kinds = self.store.kinds().await?;
        Ok(())
    }

    /// Loads only the feeds again.
    pub async fn reload_feeds(&mut self) -> Result<()> {
        self.feeds = self.store.reported_feeds().await?;
        self.loaded_ms = now_ms();
        Ok(())
    }

    /// The feed with this name or alias.
    pub fn feed(&self, name: &str) -> Result<&Feed> {
        feed::find(&self.feeds, name).ok_or_else(|| {
            let names: Vec<_> = self.feeds.iter().map(|feed| feed.cluster.escape_debug().to_string()).collect();
            anyhow!(
                "unknown cluster {name:?}; the catalog has {}",
                common_text::first(&names, names.len() as u64, NAMES_MAX)
            )
        })
    }

    /// Assesses a feed at the time when it was loaded.
    pub fn freshness(&self, feed: &Feed) -> Freshness {
        Freshness::of(feed, self.loaded_ms)
    }

    /// Assesses feeds, and warns about those that are not current.
    pub fn check_freshness<'a>(&self, feeds: impl IntoIterator<Item = &'a Feed>) -> Vec<Freshness> {
        let assessed: Vec<_> = feeds.into_iter().map(|feed| self.freshness(feed)).collect();
        assessed.iter().filter_map(Freshness::warning).for_each(|warning| warn(&warning));
        assessed
    }

    /// Resolves a kind as the user typed it.
    pub fn kind(&self, typed: &str) -> Result<&Kind> {
        check_text("the kind", typed)?;
        Ok(resolve_kind(typed, self.kinds.iter().map(|(_, kind)| kind).chain(built_in_kinds()))?)
    }

    /// The views of those kinds that the user typed with a version, as in `hpa.v1.autoscaling`.
    pub fn views(&self, typed: &[String]) -> Result<Vec<View>> {
        let mut views = Vec::new();
        for typed in typed {
            let kind = self.kind(typed)?;
            let requested_version = named_version(typed, kind);
            views.extend(
                requested_version.map(|(group, version)| View::new(&kind.resource, &group, &version, &self.kinds)),
            );
        }
        Ok(views)
    }

    /// The resources of these clusters. Callers query one resource at a time, because such a query can read an index
    /// instead of sorting the rows for each page.
    pub fn resources(&self, feeds: &[&Feed]) -> BTreeSet<GroupResource> {
        let selected = self.kinds.iter().filter(|(cluster, _)| feeds.iter().any(|feed| feed.cluster == *cluster));
        selected.map(|(_, kind)| kind.resource.clone()).collect()
    }

    /// Those of [`Reader::resources`] that can have rows of a query. A query about a few objects would otherwise run for
    /// each CRD.
    pub async fn resources_for(&self, feeds: &[&Feed], query: &Query) -> Result<BTreeSet<GroupResource>> {
        let Query { namespaces, labels, owner, removed, .. } = query.clone();
        let indexed = Query { namespaces, labels, owner, removed, ..Query::default() };
        if indexed == Query::default() {
            return Ok(self.resources(feeds));
        }
        let clusters = feeds.iter().map(|feed| feed.cluster.clone()).collect();
        let found = self.store.resources_of(&Query { clusters, waiting: Waiting::Include, ..indexed }).await?;
        Ok(&self.resources(feeds) & &found)
    }

    /// Starts to read a query's rows.
    pub fn rows(&self, query: Query) -> Rows<'_> {
        Rows {
            store: &self.store,
            query,
            page: Vec::new().into_iter(),
            next: Some(Start::First),
            converts: false,
            is_history: false,
        }
    }

    /// Starts to read the versions of the query's object, newest first, in the API version that it requests.
    pub fn versions(&self, query: Query) -> Rows<'_> {
        Rows { converts: true, is_history: true, ..self.rows(query) }
    }

    /// Starts to read a query's rows of one resource, in the version with which the user typed its kind. A table shows
    /// nothing that depends on the version, so its rows stay as they are stored.
    pub fn rows_of(
        &self,
        resource: GroupResource,
        query: &Query,
        typed: &[String],
        output: Output,
    ) -> Result<Rows<'_>> {
        let mut query = Query { resources: vec![resource], ..query.clone() };
        query.set_views(self.views(typed)?)?;
        Ok(Rows { converts: output != Output::Table, ..self.rows(query) })
    }

    /// Visits a query's objects of one resource in two clusters, in the order of their namespaces and names. Both sides
    /// have one version if a conversion is possible.
    pub async fn join(
        &self,
        [left, right]: [&Feed; 2],
        resource: &GroupResource,
        query: &Query,
        mut visit: impl FnMut(RowPair) -> Result<()>,
    ) -> Result<()> {
        let mut rows = self.rows(Query {
            resources: vec![resource.clone()],
            clusters: vec![left.cluster.clone(), right.cluster.clone()],
            waiting: Waiting::Include,
            ..query.clone()
        });
        let mut joiner = Joiner::new(left, right);
        let mut visit = |sides| visit(self.in_one_version(sides));
        while let Some(stored) = rows.next().await? {
            joiner.push(stored).map_or(Ok(()), &mut visit)?;
        }
        joiner.finish().map_or(Ok(()), visit)
    }

    fn in_one_version(&self, sides: RowPair) -> RowPair {
        let RowPair { left: Some(left), right: Some(right) } = &sides else { return sides };
        if left.row.version == right.row.version {
            return sides;
        }
        // Prefer v1: a v1 HorizontalPodAutoscaler loses the order of its metrics, so both sides must be compared in v1.
        let resource = &left.row.resource;
        let mut versions = [&left.row.version, &right.row.version];
        versions.sort_by_key(|version| *version != "v1");
        let converted = versions.into_iter().find_map(|version| {
            let view = View::new(resource, &resource.group, version, &self.kinds);
            Some(RowPair { left: Some(convert(&view, left)?), right: Some(convert(&view, right)?) })
        });
        converted.unwrap_or(sides)
    }

    /// Finds a cluster's checkpoint, and checks it against the rows.
    pub async fn replication(&self, feed: &Feed) -> Result<Result<Replication, NoVerdict>> {
        let replication = match Replication::find(feed, &self.feeds) {
            Ok(replication) => replication,
            Err(reason) => return Ok(Err(reason)),
        };
        let mut rows = Vec::new();
        for key in replication.evidence_keys() {
            let stored = self.store.row(&feed.cluster, key).await.context("cannot verify the checkpoint")?;
            rows.extend(stored.map(|stored| stored.row));
        }
        Ok(replication.check_evidence(feed, &rows).map(|()| replication))
    }
}

impl Rows<'_> {
    /// The next row; `None` at the end.
    pub async fn next(&mut self) -> Result<Option<StoredRow>> {
        loop {
            if let Some(stored) = self.page.next() {
                return Ok(Some(if self.converts { in_named_version(&self.query, stored)? } else { stored }));
            }
            let Some(start) = self.next.take() else { return Ok(None) };
            let page = if self.is_history {
                self.store.versions_of(&self.query, &start, PAGE_ROWS).await?
            } else {
                self.store.page(&self.query, &start, PAGE_ROWS).await?
            };
            self.page = page.rows.into_iter();
            self.next = page.next.map(Start::After);
        }
    }
}

fn convert(view: &View, stored: &StoredRow) -> Option<StoredRow> {
    let mut converted = stored.clone();
    converted.row.object = Json(view.convert(stored)?.to_string());
    converted.row.version.clone_from(&view.version);
    Some(converted)
}
