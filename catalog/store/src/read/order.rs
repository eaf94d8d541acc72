//! The order of rows, and the condition that selects those after a cursor.

use std::cmp::Ordering;

use etcd_sync_catalog_core::query::{Column, Cursor, Order, Query, SortValue};
use etcd_sync_catalog_core::row::StoredRow;

use crate::database::Parameters;
use crate::error::Error;

/// The columns by which rows are sorted, each with whether it descends. Together they are unique.
pub(super) struct SortKey(Vec<(Field, bool)>);

#[derive(Clone, Copy, PartialEq)]
enum Field {
    Column(Column),
    Timeline,
    Key,
}

impl SortKey {
    /// Builds a query's sort key. Columns restricted to one value are omitted, so that the cursor condition can use an
    /// index range scan.
    pub fn of(query: &Query) -> SortKey {
        let is_fixed = |column| match column {
            Column::Namespace => query.namespaces.len() == 1,
            Column::Name => query.names.len() == 1,
            Column::Group | Column::Resource => query.resources.len() == 1,
            _ => false,
        };
        let default =
            [Column::Namespace, Column::Name, Column::Cluster].map(|column| Order { column, descending: false });
        let mut fields: Vec<(Field, bool)> = Vec::new();
        for order in query.order.iter().chain(&default).filter(|order| !is_fixed(order.column)) {
            if fields.iter().all(|(field, _)| *field != Field::Column(order.column)) {
                fields.push((Field::Column(order.column), order.descending));
            }
        }
        fields.push((Field::Key, false));
        SortKey(fields)
    }

    /// The order of one object's versions.
    pub fn newest_first() -> SortKey {
        SortKey(vec![(Field::Timeline, true), (Field::Column(Column::ResourceVersion), true), (Field::Key, true)])
    }

    pub fn starts_with(&self, column: Column) -> bool {
        self.0[0].0 == Field::Column(column)
    }

    /// Builds the `ORDER BY` column list.
    pub fn sql(&self) -> String {
        let term =
            |(field, descending): &(Field, bool)| format!("{}{}", field.sql(), if *descending { " DESC" } else { "" });
        self.0.iter().map(term).collect::<Vec<_>>().join(", ")
    }

    pub fn cursor(&self, row: &StoredRow) -> Cursor {
        Cursor(self.0.iter().map(|(field, _)| field.value(row)).collect())
    }

    /// Compares two cursors of this order.
    pub fn compare(&self, a: &Cursor, b: &Cursor) -> Ordering {
        let compare = |((_, descending), values): (&(Field, bool), (&SortValue, &SortValue))| {
            let order = match values {
                (SortValue::Integer(a), SortValue::Integer(b)) => a.cmp(b),
                (SortValue::Text(a), SortValue::Text(b)) => a.cmp(b),
                _ => Ordering::Equal,
            };
            if *descending { order.reverse() } else { order }
        };
        self.0.iter().zip(a.0.iter().zip(&b.0)).map(compare).fold(Ordering::Equal, Ordering::then)
    }

    /// The condition that a row follows the cursor. It compares each run of columns with one direction as a row value.
    pub fn after<'a>(&self, cursor: &'a Cursor, parameters: &mut Parameters<'a>) -> Result<String, Error> {
        let invalid =
            || Error::BadQuery("the continue token does not belong to this query: start the list again".to_owned());
        if cursor.0.len() != self.0.len() {
            return Err(invalid());
        }
        let mut terms = Vec::new();
        for ((field, descending), value) in self.0.iter().zip(&cursor.0) {
            let placeholder = match (value, field.value(&StoredRow::default())) {
                (SortValue::Integer(number), SortValue::Integer(_)) => parameters.bind(*number),
                (SortValue::Text(text), SortValue::Text(_)) => parameters.bind(text),
                _ => return Err(invalid()),
            };
            terms.push((*descending, field.sql(), placeholder));
        }
        let mut condition = String::new();
        for run in terms.chunk_by(|a, b| a.0 == b.0).rev() {
            let columns = run.iter().map(|term| term.1).collect::<Vec<_>>().join(", ");
            let values = run.iter().map(|term| term.2.as_str()).collect::<Vec<_>>().join(", ");
            let beyond = if run[0].0 { "<" } else { ">" };
            condition = if condition.is_empty() {
                format!("({columns}) {beyond} ({values})")
            } else {
                format!("({columns}) {beyond}= ({values}) AND (({columns}) {beyond} ({values}) OR {condition})")
            };
        }
        Ok(condition)
    }
}

impl Field {
    fn sql(self) -> &'static str {
        match self {
            Field::Column(Column::Cluster) => "r.cluster",
            Field::Column(Column::Namespace) => "r.namespace",
            Field::Column(Column::Name) => "r.name",
            Field::Column(Column::Group) => "r.\"group\"",
            Field::Column(Column::Resource) => "r.resource",
            Field::Column(Column::Kind) => "r.kind",
            Field::Column(Column::CreatedAt) => "r.created_ms",
            Field::Column(Column::SyncedAt) => "r.synced_ms",
            Field::Column(Column::ResourceVersion) => "r.revision",
            Field::Timeline => "r.timeline",
            Field::Key => "r.etcd_key",
        }
    }

    fn value(self, stored: &StoredRow) -> SortValue {
        let row = &stored.row;
        let text = |text: &String| SortValue::Text(text.clone());
        match self {
            Field::Column(Column::Cluster) => text(&stored.cluster),
            Field::Column(Column::Namespace) => text(&row.namespace),
            Field::Column(Column::Name) => text(&row.name),
            Field::Column(Column::Group) => text(&row.resource.group),
            Field::Column(Column::Resource) => text(&row.resource.resource),
            Field::Column(Column::Kind) => text(&row.kind),
            Field::Column(Column::CreatedAt) => SortValue::Integer(row.created_ms),
            Field::Column(Column::SyncedAt) => SortValue::Integer(stored.synced_ms),
            Field::Column(Column::ResourceVersion) => SortValue::Integer(row.revision),
            Field::Timeline => SortValue::Integer(stored.timeline),
            Field::Key => text(&row.key),
        }
    }
}
