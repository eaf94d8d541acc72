//! Finds a position for an object's own `resourceVersion`, from which clients start a watch after a `get`.

use etcd_sync_catalog_core::query::{Query, Start, Waiting, matches};

use super::Entry;
use super::versions::{Detail, VersionReference, find};
use crate::database::{Transaction, Value};
use crate::error::Error;
use crate::store::Store;

/// Maximum number of rows of the log that are examined. Only an object's copies and other timelines repeat its
/// revision.
const CANDIDATES_MAX: usize = 16;

impl Store {
    /// A position at which the object `name` had this revision. `None` if the log has none, or if the query can select
    /// several objects of that name.
    pub async fn position_of_revision(&self, query: &Query, name: &str, revision: i64) -> Result<Option<i64>, Error> {
        let ([_], [_], [] | [_]) = (&query.clusters[..], &query.resources[..], &query.namespaces[..]) else {
            return Ok(None);
        };
        let object = Query {
            clusters: query.clusters.clone(),
            resources: query.resources.clone(),
            namespaces: vec![query.namespaces.first().cloned().unwrap_or_default()],
            names: vec![name.to_owned()],
            views: query.views.clone(),
            waiting: Waiting::Include,
            ..Query::default()
        };
        // Read the log position before the object, so that the watch cannot miss a change between the two reads.
        let current = self.log_position().await?;
        if self.page(&object, &Start::First, 1).await?.rows.iter().any(|stored| stored.row.revision == revision) {
            return Ok(Some(current));
        }
        let mut transaction = self.database.read().await?;
        let position = position_before_replacement(&mut transaction, &object, revision).await?;
        transaction.commit().await?;
        Ok(position)
    }
}

/// The position before the change that has replaced or deleted a version of the query's object.
async fn position_before_replacement(
    transaction: &mut Transaction,
    object: &Query,
    revision: i64,
) -> Result<Option<i64>, Error> {
    let cluster = &object.clusters[0];
    let resource = &object.resources[0];
    let sql = format!(
        "SELECT first_position, (SELECT max(position) FROM change_log WHERE position < own.position), entries
        FROM change_log AS own WHERE cluster = $1 AND \"group\" = $2 AND resource = $3 AND entries LIKE $4
        ORDER BY position DESC LIMIT {CANDIDATES_MAX}"
    );
    let values: [Value<'_>; 4] =
        [cluster.into(), (&resource.group).into(), (&resource.resource).into(), format!("%,{revision}],%").into()];
    for row in transaction.run(&sql, &values).await? {
        let first: i64 = row.get(0)?;
        let previous: Option<i64> = row.get(1)?;
        let entries: Vec<Entry> = serde_json::from_str(&row.get::<String>(2)?).unwrap_or_default();
        for (position, Entry(key, old, _)) in (first..).zip(entries) {
            let Some(old) = old.filter(|(_, own)| *own == revision) else { continue };
            let found =
                find(transaction, [VersionReference::new(cluster, &key, old)].into(), Detail::WithoutObject).await?;
            if found.values().any(|stored| matches(object, stored)) {
                return Ok(if position == first { previous } else { Some(position - 1) });
            }
        }
    }
    Ok(None)
}
