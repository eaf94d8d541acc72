//! Loads rows in two steps. The first finds their IDs and sizes, so that no object is sorted and a page's size is bounded.

use std::collections::HashMap;

use etcd_sync_catalog_core::row::StoredRow;

use crate::database::{Transaction, Value};
use crate::error::Error;
use crate::record::Table;

/// The size of objects at which a page ends.
pub(super) const PAGE_BYTES_MAX: i64 = 4 << 20;

/// The rows of a page.
pub(super) struct LoadedRows {
    pub rows: Vec<StoredRow>,
    /// Whether more rows follow.
    pub has_more: bool,
}

/// Loads at most `limit` rows. The statement selects `id`, `object_bytes` and whether the row is in the history, and
/// ends with its order.
pub(super) async fn load(
    transaction: &mut Transaction,
    sql: &str,
    values: &[Value<'_>],
    offset: u64,
    limit: u32,
) -> Result<LoadedRows, Error> {
    let limit = limit.max(1) as usize;
    let window = [(limit as i64 + 1).into(), i64::try_from(offset).unwrap_or(i64::MAX).into()];
    let sql = format!("{sql} LIMIT ${} OFFSET ${}", values.len() + 1, values.len() + 2);
    let found = transaction.run(&sql, &[values, &window].concat()).await?;
    let mut wanted = Vec::new();
    let mut bytes = 0;
    for record in found.iter().take(limit) {
        if bytes < PAGE_BYTES_MAX {
            bytes += record.get::<i64>(1)?;
            wanted.push((if record.get(2)? { Table::History } else { Table::Current }, record.get::<i64>(0)?));
        }
    }
    let mut rows = HashMap::new();
    for table in [Table::Current, Table::History] {
        let ids: Vec<i64> = wanted.iter().filter(|(own, _)| *own == table).map(|(_, id)| *id).collect();
        if ids.is_empty() {
            continue;
        }
        let is_wanted = transaction.engine().is_in("id", "$1");
        let sql = format!("SELECT {} FROM {} WHERE {is_wanted}", table.selection(), table.name());
        for record in transaction.run(&sql, &[Value::Integers(ids)]).await? {
            rows.insert((table, record.get::<i64>(0)?), table.read(&record)?);
        }
    }
    Ok(LoadedRows {
        rows: wanted.iter().filter_map(|key| rows.remove(key)).collect(),
        has_more: found.len() > wanted.len(),
    })
}
