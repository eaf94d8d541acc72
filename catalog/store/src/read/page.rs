//! Runs queries.

use etcd_sync_catalog_core::query::{Cursor, Query, Start};
use etcd_sync_catalog_core::row::StoredRow;

use super::load::{LoadedRows, load};
use super::order::SortKey;
use super::select::Selection;
use super::views;
use crate::database::{Engine, Parameters};
use crate::error::Error;
use crate::record::{Table, stored_key};
use crate::store::Store;

/// A part of a query's result.
#[derive(Debug, Default)]
pub struct Page {
    /// The rows. There can be fewer than the limit if they are large.
    pub rows: Vec<StoredRow>,
    /// The start of the next page; `None` on the last one.
    pub next: Option<Cursor>,
}

impl Store {
    /// Reads at most `limit` rows. Dropping the future cancels the statement.
    pub async fn page(&self, query: &Query, start: &Start, limit: u32) -> Result<Page, Error> {
        if query.converted_fields.is_empty() {
            self.stored_page(query, start, limit).await
        } else {
            self.converted_page(query, start, limit).await
        }
    }

    /// Reads at most `limit` rows in one transaction, without testing `converted_fields`.
    pub(super) async fn stored_page(&self, query: &Query, start: &Start, limit: u32) -> Result<Page, Error> {
        let mut transaction = self.database.read().await?;
        let selection = Selection::new(&mut transaction, query, start).await?;
        let sql = page_sql(query, &selection);
        let loaded = load(&mut transaction, &sql, &selection.parameters.values, offset(start), limit).await?;
        transaction.commit().await?;
        Ok(page(loaded, &selection.order))
    }

    /// Counts a query's rows from `start` on.
    pub async fn count(&self, query: &Query, start: &Start) -> Result<u64, Error> {
        if !query.converted_fields.is_empty() {
            return self.converted_count(query, start).await;
        }
        let mut transaction = self.database.read().await?;
        let totals = match start {
            Start::First | Start::Offset(_) => Selection::totals(&mut transaction, query).await?,
            Start::After(_) => None,
        };
        let (sum, selection) = match totals {
            Some(totals) => ("CAST(sum(r.row_count) AS BIGINT)", totals),
            None => ("count(*)", Selection::for_count(&mut transaction, query, start).await?),
        };
        let count =
            transaction.number(&format!("SELECT {sum} {}", selection.sql), &selection.parameters.values).await?;
        transaction.commit().await?;
        Ok(count.unsigned_abs().saturating_sub(offset(start)))
    }

    /// Describes how the database would find the rows of a page, one step on each line.
    pub async fn explain(&self, query: &Query, start: &Start, limit: u32) -> Result<String, Error> {
        let mut transaction = self.database.read().await?;
        let selection = Selection::new(&mut transaction, query, start).await?;
        let (explain, column) = match transaction.engine() {
            Engine::Sqlite => ("EXPLAIN QUERY PLAN", 3),
            Engine::Postgres => ("EXPLAIN", 0),
        };
        let sql = format!("{explain} {} LIMIT {limit}", page_sql(query, &selection));
        let steps = transaction.run(&sql, &selection.parameters.values).await?;
        transaction.commit().await?;
        Ok(steps.iter().map(|step| step.get(column)).collect::<Result<Vec<String>, _>>()?.join("\n"))
    }

    /// The current row of a key.
    pub async fn row(&self, cluster: &str, key: &str) -> Result<Option<StoredRow>, Error> {
        let sql = format!("SELECT {} FROM resources WHERE cluster = $1 AND etcd_key = $2", Table::Current.selection());
        let found = self.read_once(&sql, &[cluster.into(), (&*stored_key(key)).into()]).await?;
        found.first().map(|record| Table::Current.read(record)).transpose()
    }

    /// Reads the retained versions of one object, newest first, including the current one. The object has the query's
    /// first cluster, resource, namespace and name. Of its other conditions, only the views apply.
    pub async fn versions_of(&self, query: &Query, start: &Start, limit: u32) -> Result<Page, Error> {
        let engine = self.database.engine();
        let order = SortKey::newest_first();
        let Some(resource) = query.resources.first() else { return Ok(Page::default()) };
        let [cluster, namespace, name] =
            [&query.clusters, &query.namespaces, &query.names].map(|list| list.first().map_or("", String::as_str));
        let values = [cluster, &resource.group, &resource.resource, namespace, name].map(Into::into).into();
        let mut parameters = Parameters { engine, values };
        let mut condition = format!(
            "cluster = $1 AND \"group\" = $2 AND resource = $3 AND namespace = $4 AND name = $5 AND {}",
            views::condition(query, &mut parameters)
        );
        if let Start::After(cursor) = start {
            condition += &format!(" AND {}", order.after(cursor, &mut parameters)?);
        }
        parameters.refuse_nul()?;
        let part = |table: Table, index| {
            let is_history = table == Table::History;
            let name = table.name();
            let index = engine.indexed_by(index);
            format!(
                "SELECT id, object_bytes, {is_history} AS ended, timeline, revision, etcd_key
                FROM {name} AS r {index} WHERE {condition}"
            )
        };
        let current = part(Table::Current, "resources_list");
        let history = part(Table::History, "history_object");
        let sql = format!("SELECT * FROM ({current} UNION ALL {history}) AS r ORDER BY {}", order.sql());
        let mut transaction = self.database.read().await?;
        let loaded = load(&mut transaction, &sql, &parameters.values, offset(start), limit).await?;
        transaction.commit().await?;
        Ok(page(loaded, &order))
    }
}

fn page_sql(query: &Query, selection: &Selection<'_>) -> String {
    format!("SELECT r.id, r.object_bytes, {} {} ORDER BY {}", query.removed, selection.sql, selection.order.sql())
}

fn page(loaded: LoadedRows, order: &SortKey) -> Page {
    Page { next: loaded.rows.last().filter(|_| loaded.has_more).map(|last| order.cursor(last)), rows: loaded.rows }
}

fn offset(start: &Start) -> u64 {
    if let Start::Offset(offset) = start { *offset } else { 0 }
}
