//! The indexes of `resources`, and the choice among them.
//!
//! SQLite's statistics are samples that can be missing or old, so the choice is made here. PostgreSQL chooses by itself.

use etcd_sync_catalog_core::query::{Column, Query};

use super::order::SortKey;

/// The partial indexes: their resource in the core group, their field, their access, and their column in PostgreSQL.
pub(super) const FIELD_INDEXES: [(&str, [&str; 2], Access, &str); 3] = [
    ("events", ["involvedObject", "uid"], Access::Lookup("resources_event_uid"), "r.event_uid"),
    ("events", ["involvedObject", "name"], Access::Lookup("resources_event_name"), "r.event_name"),
    ("pods", ["spec", "nodeName"], Access::Striped("resources_node"), "r.node"),
];

/// The stripe of the row `r` in SQLite's striped indexes. It must match the schema literally.
pub(super) const STRIPE: &str = "(r.id >> 14) & 63";

/// The start of a join that looks into each stripe `s.stripe`.
pub(super) const EACH_STRIPE: &str = "index_stripes AS s CROSS JOIN";

/// The index strategy for a query.
#[derive(Clone, Copy)]
pub(super) enum Access {
    /// An index that leads to few rows.
    Lookup(&'static str),
    /// Like `Lookup`, in each stripe.
    Striped(&'static str),
    /// The IDs of the rows with a rare label.
    Label,
    /// An index that is read in its order, or whole.
    Scan(&'static str),
}

impl Access {
    /// Finds rows by their names.
    pub fn by_name(query: &Query) -> Access {
        Access::Lookup(if query.namespaces.is_empty() { "resources_name" } else { "resources_all" })
    }

    /// Reads an index that has the order. Without one, it reads `resources_list`, which has all columns of every sort key.
    pub fn scan(query: &Query, order: Option<&SortKey>) -> Access {
        let starts_with = |column| order.is_some_and(|order| order.starts_with(column));
        let is_everywhere = query.namespaces.is_empty();
        Access::Scan(match query.resources.len() {
            1 if is_everywhere && starts_with(Column::CreatedAt) => "resources_created",
            _ if is_everywhere && starts_with(Column::Name) => "resources_name",
            1 => "resources_list",
            _ if is_everywhere && !starts_with(Column::Namespace) => "resources_list",
            _ => "resources_all",
        })
    }
}
